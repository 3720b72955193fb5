"""The WebSocket connection and the API's path, shared by the gateway and the venue."""
