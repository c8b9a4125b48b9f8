"""Callers that use the stock gRPC library, and know only rdb's message formats.

Each appends tokens to a row of its own, one call after the other, until standard input ends.
Each call prints a line: row, token, `ok`, `no` or `unknown`, and the library's error.
"""

import os
import sys
import threading
import time

try:
    import grpc
except ImportError:
    sys.exit("Debian's package python3-grpcio is not installed")

CALL_SECONDS_MAX = 20
PAUSE_SECONDS = 0.05
# How the library reports a stream that was reset before it was processed. The Go and Java libraries
# retry such a call automatically, as RFC 9113, section 8.7, allows.
REFUSED_STREAM = "RST_STREAM with error code 7"

address, ca_file, collection, callers = sys.argv[1:]
with open(ca_file, "rb") as file:
    credentials = grpc.ssl_channel_credentials(file.read())
stopped = threading.Event()


def field(number, text):
    """A text of less than 128 bytes in a message."""
    return bytes([number << 3 | 2, len(text)]) + text.encode()


def call(append, message):
    while True:
        try:
            append(message, timeout=CALL_SECONDS_MAX)
            return "ok"
        except grpc.RpcError as error:
            if REFUSED_STREAM in error.details():
                continue
            applied = dict(error.trailing_metadata() or ()).get("rdb-applied")
            # Retry policies resend a call after this status, so it must mean "not applied".
            is_no = applied == "no" or error.code() == grpc.StatusCode.UNAVAILABLE
            outcome = "no" if is_no else "unknown"
            return f"{outcome} {error.code().name} {applied}: {error.details()}"


def run(caller):
    own = [("grpc.use_local_subchannel_pool", 1)]
    channel = grpc.secure_channel(address, credentials, own)
    # Old versions of the library can lose the errno of `connect`, and fail their first attempt.
    grpc.channel_ready_future(channel).result(CALL_SECONDS_MAX)
    append = channel.unary_unary("/rdb.v1.Kv/Append")
    row, number = f"caller-{caller}", 0
    while not stopped.is_set():
        token = f"{number};"
        # The first call has no collection, and must be rejected.
        place = field(1, collection) if number > 0 else b""
        became = call(append, place + field(2, row) + field(3, token))
        # Whole lines: all callers write at once.
        os.write(1, f"{row} {token} {became}\n".encode())
        if became != "ok":
            time.sleep(PAUSE_SECONDS)
        number += 1


threads = [threading.Thread(target=run, args=[caller]) for caller in range(int(callers))]
for thread in threads:
    thread.start()
sys.stdin.read()
stopped.set()
for thread in threads:
    thread.join()
