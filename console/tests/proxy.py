"""Runs HAProxy with the shipped configuration, and its gateway, in front of a cluster."""

import contextlib
import os
import re
import shutil
import subprocess
import urllib.request

from cluster import BIN, ROOT, free_ports, until


@contextlib.contextmanager
def proxy(cluster):
    """Yields the proxy's URL."""
    port, folder = free_ports(), cluster.certs
    pair = certificate(folder)
    nodes = {it["name"]: f"127.0.0.1:{cluster.port + at}" for at, it in enumerate(cluster.nodes)}
    config = folder / "haproxy.cfg"
    config.write_text(placed(port, folder, nodes))
    gateway = [
        BIN / "rdb",
        "gateway",
        f"--listen=rdb-{port}-gateway",
        "--cert",
        pair,
        "--key",
        pair,
    ]
    gateway += ["--ca", folder / "ca.crt", "--nodes", ",".join(map("=".join, nodes.items()))]
    url, log = f"https://localhost:{port}", folder / "proxy.log"

    def is_ready():
        with contextlib.suppress(OSError):
            return urllib.request.urlopen(f"{url}/readyz", context=cluster.tls).read()

    with contextlib.ExitStack() as cleanup:
        output = cleanup.enter_context(log.open("w"))
        for command in (gateway, [haproxy(), "-db", "-f", config]):
            process = subprocess.Popen(command, stdout=output, stderr=output)
            cleanup.enter_context(process)
            cleanup.callback(process.kill)
        until(log.read_text, is_ready)
        yield url


def haproxy():
    """Returns the path of HAProxy."""
    found = shutil.which("haproxy", path=f"{ROOT}/target/tools/bin:{os.environ['PATH']}:/usr/sbin")
    assert found, "haproxy is missing; run `cargo xtask setup`"
    return found


def certificate(folder):
    """Issues the proxy's certificate, and returns the file that has it with its key."""
    command = (
        "openssl req -x509 -CA ca.crt -CAkey ca.key -subj /OU=proxy/CN=rdbproxy -noenc -newkey ec "
        "-pkeyopt ec_paramgen_curve:P-256 -addext subjectAltName=DNS:localhost "
        "-addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth "
        "-keyout - -out -"
    )
    issued = subprocess.run(command.split(), cwd=folder, capture_output=True, check=True)
    pair = folder / "haproxy.pem"
    pair.write_bytes(issued.stdout)
    return pair


def placed(port, folder, nodes):
    """Returns deploy/haproxy.cfg with other addresses and paths, and only with these nodes."""
    text = (ROOT / "deploy/haproxy.cfg").read_text()
    replacements = {
        "bind :8443": f"bind 127.0.0.1:{port}",
        "bind :8404": f"bind 127.0.0.1:{port + 1}",
        "bind :2379": f"bind 127.0.0.1:{port + 2}",
        "/etc/haproxy/errors/": f"{ROOT}/deploy/errors/",
        "/etc/rdb/certs/": f"{folder}/",
        "abns@": f"abns@rdb-{port}-",
        " resolvers compose": "",
        **{f"{name}:8080": address for name, address in nodes.items()},
    }
    for old, new in replacements.items():
        assert old in text, f"{old} is not in deploy/haproxy.cfg"
        text = text.replace(old, new)
    return re.sub(r"(?m)^resolvers .*\n( .*\n)*|^ +server \S+ \S+:8080 .*\n", "", text)
