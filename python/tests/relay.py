"""A server between a client and a node, which records requests and injects faults."""

import contextlib
import http.client
import json
import socket
import ssl
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

PIECE_BYTES = 1 << 14


class Relay(ThreadingHTTPServer):
    """A context manager. A fault is a function that handles an `Exchange`."""

    request_queue_size = 1024

    def __init__(self, cluster, certificate, address=("127.0.0.1", 0)):
        super().__init__(address, Exchange)
        self.cluster = cluster
        self.url = f"https://localhost:{self.server_port}"
        self.requests = []
        self.connections = set()
        self.before_handshake = lambda: None
        self.faults = {}
        self.pause_per_piece = 0
        self.released = threading.Event()
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(certificate)
        threading.Thread(target=self.serve_forever, args=[0.01]).start()

    def __exit__(self, *_):
        self.released.set()
        self.shutdown()
        self.server_close()

    def plan(self, text, *faults):
        """Applies one fault to each of the next requests that contain the text."""
        self.faults[text] = iter(faults)

    def always(self, text, fault):
        self.faults[text] = iter(lambda: fault, None)

    def limit_uploads(self, bytes_per_second):
        """Makes new connections as slow as a link, which buffers little."""
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2 * PIECE_BYTES)
        self.pause_per_piece = PIECE_BYTES / bytes_per_second

    def seen(self, text):
        return [request for request in self.requests if text in request.text]

    def finish_request(self, request, address):
        self.connections.add(address)
        self.before_handshake()
        with (
            contextlib.suppress(OSError, http.client.HTTPException),
            self.tls.wrap_socket(request, server_side=True) as connection,
        ):
            Exchange(connection, address, self)
        self.connections.remove(address)


class Exchange(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def dispatch(self):
        self.body = self.read_body()
        text = f"{self.command} {self.path} {self.body.decode('latin-1')}"
        key = self.headers["Idempotency-Key"]
        planned = [faults for part, faults in list(self.server.faults.items()) if part in text]
        fault = next(planned[0], forward) if planned else forward
        port = self.client_address[1]
        self.server.requests.append(
            SimpleNamespace(text=text, key=key, port=port, host=self.headers["Host"])
        )
        fault(self)

    do_GET = do_PUT = do_POST = do_DELETE = dispatch

    def read_body(self):
        length = int(self.headers.get("Content-Length", 0))
        pieces = []
        for start in range(0, length, PIECE_BYTES):
            pieces.append(self.rfile.read(min(PIECE_BYTES, length - start)))
            time.sleep(self.server.pause_per_piece)
        return b"".join(pieces)

    @contextlib.contextmanager
    def upstream(self):
        """Yields the node's response. The node may take its time, so that only faults fail."""
        cluster = self.server.cluster
        if "/locks/" not in self.path:
            del self.headers["Rdb-Timeout-Ms"]
        node = http.client.HTTPSConnection("127.0.0.1", cluster.port, context=cluster.tls)
        with contextlib.closing(node):
            node.request(self.command, self.path, self.body or None, dict(self.headers))
            yield node.getresponse()

    def begin(self, status, headers):
        self.send_response_only(status)
        for name, value in headers:
            self.send_header(name, value)
        self.end_headers()

    def reply(self, status, body, content_type="application/json"):
        self.begin(status, [("Content-Type", content_type), ("Content-Length", len(body))])
        self.wfile.write(body)


def forward(exchange):
    with exchange.upstream() as response:
        exchange.begin(response.status, response.getheaders())
        if not response.chunked:
            exchange.wfile.write(response.read())
            return
        while chunk := response.read1():
            exchange.wfile.write(b"%x\r\n%s\r\n" % (len(chunk), chunk))
        exchange.wfile.write(b"0\r\n\r\n")


def lose_response(exchange):
    with exchange.upstream():
        exchange.close_connection = True


def cut_response(exchange):
    with exchange.upstream() as response:
        exchange.begin(response.status, response.getheaders())
        exchange.wfile.write(response.read()[:-1])
    exchange.close_connection = True


def trickle(exchange):
    """Spreads the response over at least two seconds."""
    with exchange.upstream() as response:
        exchange.begin(response.status, response.getheaders())
        size = response.length // 100
        while piece := response.read(size):
            exchange.wfile.write(piece)
            time.sleep(0.02)


def disconnect(exchange):
    exchange.close_connection = True


def report_stall(exchange):
    with exchange.upstream() as response:
        exchange.begin(response.status, [*response.getheaders(), ("Rdb-Stalled", "true")])
        exchange.wfile.write(response.read())


def pose_as_restored(exchange):
    """Responds as a cluster that has replaced the test's own."""
    with exchange.upstream() as response:
        headers = [pair for pair in response.getheaders() if pair[0].lower() != "rdb-cluster"]
        exchange.begin(response.status, [*headers, ("Rdb-Cluster", "7" * 32 + ".5")])
        exchange.wfile.write(response.read())


def hang(exchange):
    exchange.server.released.wait()
    exchange.close_connection = True


def omit_results(exchange):
    with exchange.upstream() as response:
        outcome = json.load(response) | {"results_omitted": True}
    del outcome["results"]
    exchange.reply(200, json.dumps(outcome).encode())


def problem(status, code):
    return {"status": status, "code": code, "applied": "no", "retryable": status in (429, 503)}


def reject(status, code):
    return lambda exchange: exchange.reply(status, json.dumps(problem(status, code)).encode())


def stream(text):
    """Starts a stream with this text, and then falls silent."""

    def fault(exchange):
        exchange.begin(200, [("Transfer-Encoding", "chunked")])
        exchange.wfile.write(b"%x\r\n%s\r\n" % (len(text), text.encode()))
        hang(exchange)

    return fault


def after(action, fault=forward):
    def both(exchange):
        action()
        fault(exchange)

    return both
