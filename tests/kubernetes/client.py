"""An HTTPS client that never retries."""

import http.client
import json
import socket
import ssl
from dataclasses import dataclass

REQUEST_TIMEOUT_SECONDS = 30


class ResponseError(OSError):
    """The response has an error status, with which the message starts."""


@dataclass(frozen=True)
class Client:
    """Connects to `address`, and requires a certificate for `server_name`."""

    address: str
    port: int
    server_name: str
    tls: ssl.SSLContext
    token: str | None = None

    def connect(self):
        with socket.create_connection((self.address, self.port), REQUEST_TIMEOUT_SECONDS) as tcp:
            return self.tls.wrap_socket(tcp, server_hostname=self.server_name)

    def request(self, method, path, body=None, headers=()):
        """Returns the body. Each request has a new connection, so that a Service picks a pod."""
        headers = dict(headers)
        if self.token:
            headers["Authorization"] = f"Bearer {self.token}"
        connection = http.client.HTTPConnection(self.server_name, self.port)
        with self.connect() as connection.sock:
            try:
                connection.request(method, path, body, headers)
                response = connection.getresponse()
                text = response.read().decode()
            except http.client.HTTPException as error:
                raise ConnectionError(repr(error)) from error
        if response.status >= 300:
            raise ResponseError(f"{response.status} {text}")
        return text

    def get(self, path):
        """Returns the parsed body."""
        return json.loads(self.request("GET", path))

    def certificate(self):
        """Returns the server's certificate in DER."""
        with self.connect() as connection:
            return connection.getpeercert(binary_form=True)
