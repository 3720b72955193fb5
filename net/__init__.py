"""Messages, codecs, QUIC transport, Raft, Byzantine consensus and identity. Independent of trading."""

from net.former_names import ELSEWHERE, MOVED, install

install(MOVED, ELSEWHERE)
