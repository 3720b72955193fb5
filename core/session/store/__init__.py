"""The session directory, which holds a swarm's settings, keys, roster, process files and the supervisor's status."""

from core.model.errors import SessionError as SessionError
from core.model.members import GATEWAY_ID as GATEWAY_ID
from core.model.members import LOOPBACK as LOOPBACK
from core.model.members import NODES_MAX as NODES_MAX
from core.model.members import OBSERVER_ID as OBSERVER_ID
from core.model.members import OBSERVERS as OBSERVERS
from core.model.members import OPERATOR_ID as OPERATOR_ID
from core.model.members import OPERATORS as OPERATORS
from core.model.members import gateway_name as gateway_name
from core.model.members import is_gateway as is_gateway
from core.session.home import sessions_root as sessions_root
from core.session.process.machine import machine as machine
from core.session.store.creation import create_session as create_session
from core.session.store.creation import free_udp_ports as free_udp_ports
from core.session.store.directory import JSON_BYTES_MAX as JSON_BYTES_MAX
from core.session.store.directory import ProcessState as ProcessState
from core.session.store.directory import Session as Session
from core.session.store.directory import SupervisorStatus as SupervisorStatus
from core.session.store.directory import is_alive as is_alive
from core.session.store.finding import active_sessions as active_sessions
from core.session.store.finding import default_sessions as default_sessions
from core.session.store.finding import find_session as find_session
from core.session.store.finding import running_sessions as running_sessions
from core.session.store.finding import stop_session as stop_session
