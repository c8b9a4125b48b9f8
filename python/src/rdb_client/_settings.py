"""Finds a client's settings: in its arguments, in rdbctl's variables, or from `rdb dev`."""

import json
import os
import re
import ssl
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NamedTuple, NoReturn, Self, TypeAlias
from urllib.parse import urlsplit

from ._arguments import as_header, as_seconds

File: TypeAlias = str | os.PathLike[str]

DEV_FILE = Path("rdb-dev/dev.json")
DEFAULT_TIMEOUT = 10.0
SECONDS_PER_UNIT = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400}


class Endpoint(NamedTuple):
    host: str
    port: int

    def __str__(self) -> str:
        return f"https://{self.authority}"

    @property
    def authority(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def certified_name(self) -> str:
        """The host as a certificate has it, without a final dot or the zone of an IPv6 address."""
        return self.host.partition("%")[0].rstrip(".")

    @property
    def local_port(self) -> int | None:
        return self.port if self.host in ("localhost", "127.0.0.1") else None


class CredentialFiles(NamedTuple):
    ca: Path | None = None
    cert: Path | None = None
    key: Path | None = None
    token: Path | None = None

    @classmethod
    def of(cls, *files: File | None) -> Self:
        """Makes the paths absolute, because the application may change its directory."""
        return cls(*(Path(os.path.expanduser(file)).absolute() if file else None for file in files))

    def stamps(self) -> list[tuple[int, int, int]]:
        """Returns what changes when one of the files is written or replaced."""
        found = [file.stat() for file in self if file and os.path.isfile(file)]
        return [(status.st_ino, status.st_size, status.st_ctime_ns) for status in found]


@dataclass(frozen=True)
class Settings:
    endpoints: list[Endpoint]
    ca: File | None
    tls: ssl.SSLContext
    token: str | None = field(default=None, repr=False)
    timeout: float = DEFAULT_TIMEOUT
    files: CredentialFiles = field(default_factory=CredentialFiles)
    stamps: list[tuple[int, int, int]] = field(default_factory=list)

    def reloaded(self) -> Self:
        """Returns new settings if their files have changed, and are usable."""
        files = self.files
        try:
            stamps = files.stamps()
            if stamps == self.stamps:
                return self
            token = _as_token(_read_token(files.token)) if files.token else self.token
            tls = _tls_context(files.ca, files.cert, files.key)
        except (OSError, ValueError):
            # A rotation may be half done.
            return self
        return replace(self, tls=tls, token=token, stamps=stamps)


def resolve(
    endpoints: str | Iterable[str] | None,
    ca: File | None,
    cert: File | None,
    key: File | None,
    token: str | None,
    timeout: float | None,
) -> Settings:
    """Fills in the settings that are `None`, and loads their files."""
    endpoints = _variable("ENDPOINTS") if endpoints is None else endpoints
    nodes = [] if endpoints is None else _parse_endpoints(endpoints)
    ca = _variable("CACERT") if ca is None else ca
    if ca is None and (dev := read_dev_cluster(DEV_FILE)):
        # Anyone may have left that file here, so its CA is trusted only for its own nodes.
        nodes = nodes or dev.endpoints
        if {node.local_port for node in nodes} <= {node.port for node in dev.endpoints}:
            ca = dev.ca

    if cert is None and key is None:
        cert = _variable("CERT")
        key = _variable("KEY")
    for name, file in (("ca", ca), ("cert", cert), ("key", key)):
        if not isinstance(file, str | os.PathLike | None) or "-----BEGIN" in str(file):
            raise TypeError(f"{name} must be the path of a PEM file")

    files = CredentialFiles.of(ca, cert, key, _variable("TOKEN_FILE") if token is None else None)
    # This precedes the reads, so that a change during them is noticed later.
    stamps = files.stamps()
    if token is None:
        token = _read_token(files.token) if files.token else _variable("TOKEN")

    return Settings(
        endpoints=nodes or [Endpoint("localhost", 8443)],
        ca=ca,
        tls=_tls_context(ca, cert, key),
        token=None if token is None else _as_token(token),
        timeout=as_seconds(_timeout_from_variable() if timeout is None else timeout, "timeout"),
        files=files,
        stamps=stamps,
    )


def read_dev_cluster(file: Path) -> Settings | None:
    """Reads a file of `rdb dev`, unless it is unusable or names another host."""
    try:
        cluster = json.loads(file.read_bytes())
        nodes = _parse_endpoints(node["https"] for node in cluster["nodes"])
        settings = Settings(nodes, cluster["ca"], _tls_context(cluster["ca"], None, None))
    except (OSError, ValueError, KeyError, TypeError):
        return None
    return settings if all(node.local_port for node in nodes) else None


def _variable(name: str) -> str | None:
    return os.environ.get(f"RDBCTL_{name}") or None


def _parse_endpoints(endpoints: object) -> list[Endpoint]:
    if isinstance(endpoints, str):
        endpoints = endpoints.replace(",", " ").split()
    if not isinstance(endpoints, Iterable):
        raise TypeError(f"endpoints must be a list of URLs, not {type(endpoints).__name__}")

    parsed = [_parse_endpoint(endpoint) for endpoint in endpoints]
    if not parsed:
        raise ValueError("endpoints must have at least one URL, such as https://db1:8443")
    return list(dict.fromkeys(parsed))


def _parse_endpoint(text: object) -> Endpoint:
    if not isinstance(text, str):
        raise TypeError(f"an endpoint must be a str, not {type(text).__name__}")
    if "@" in text:
        raise ValueError("an endpoint must not have a user or password; pass a token instead")

    invalid = f"the endpoint {text!r} must have the form https://HOST:PORT"
    try:
        url = urlsplit(text.strip() if "://" in text else f"https://{text.strip()}")
        host = (url.hostname or "").encode("idna").decode()
        port = 443 if url.port is None else url.port
    except ValueError:
        raise ValueError(invalid) from None
    has_more = url.path.strip("/") or url.query or url.fragment
    if url.scheme != "https" or has_more or not re.fullmatch(r"[\w.:%-]+", host):
        raise ValueError(invalid)
    return Endpoint(host, port)


def _as_token(token: object) -> str:
    return as_header(token.strip() if isinstance(token, str) else token, "token")


def _read_token(file: Path) -> str:
    try:
        return file.read_text(encoding="utf-8-sig")
    except (OSError, UnicodeError) as error:
        raise ValueError(f"cannot read RDBCTL_TOKEN_FILE: {error}") from None


def _timeout_from_variable() -> float:
    text = _variable("TIMEOUT")
    if text is None:
        return DEFAULT_TIMEOUT

    part = r"\s*(\d+(?:\.\d+)?)\s*(ms|s|m|h|d)"
    if not re.fullmatch(f"(?:{part})+", text.strip()):
        raise ValueError(f"RDBCTL_TIMEOUT must be a duration such as 10s or 500ms, not {text!r}")
    return sum(float(number) * SECONDS_PER_UNIT[unit] for number, unit in re.findall(part, text))


def _tls_context(ca: File | None, cert: File | None, key: File | None) -> ssl.SSLContext:
    if key is not None and cert is None:
        raise ValueError("key needs its certificate in cert")

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_alpn_protocols(["http/1.1"])
    # As in rdbctl, `ca` may be an intermediate CA.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    try:
        if ca is None:
            context.load_default_certs()
        else:
            context.load_verify_locations(os.path.expanduser(ca))
    except OSError as error:
        raise ValueError(f"cannot load the CA certificate {ca}: {error}") from None

    def refuse_prompt() -> NoReturn:
        raise ValueError(f"the private key of {cert} is encrypted; decrypt it first")

    try:
        if cert is not None:
            key = key or cert
            context.load_cert_chain(
                os.path.expanduser(cert), os.path.expanduser(key), refuse_prompt
            )
    except OSError as error:
        raise ValueError(f"cannot load the certificate {cert} with key {key}: {error}") from None
    return context
