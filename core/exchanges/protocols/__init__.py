"""FIX, WebSocket and request signing, shared by the gateway and the venue."""
