"""Issues certificates with OpenSSL, in place of cert-manager."""

import tempfile
from pathlib import Path

from commands import run


class Ca:
    """A new CA. Its files are deleted with the state of Kubernetes."""

    def __init__(self, parent=None):
        self.folder = Path(tempfile.mkdtemp())
        issuer = parent.signing_flags() if parent else []
        subject = "/CN=test-team" if parent else "/CN=test-ca"
        self._generate("ca", subject, "-addext", "keyUsage=keyCertSign", *issuer)
        self.certificate = (self.folder / "ca.crt").read_text()

    def signing_flags(self):
        return ["-CA", self.folder / "ca.crt", "-CAkey", self.folder / "ca.key"]

    def secret(self):
        """Returns the entries of a Secret for tls.caSecret."""
        return {"tls.crt": self.certificate, "tls.key": (self.folder / "ca.key").read_text()}

    def issue(self, subject, alternative_names):
        """Returns the entries of a Secret in cert-manager's layout."""
        self._generate(
            "tls",
            subject,
            *self.signing_flags(),
            *("-addext", "basicConstraints=CA:FALSE"),
            *("-addext", "extendedKeyUsage=serverAuth,clientAuth"),
            *("-addext", f"subjectAltName={','.join(alternative_names)}"),
        )
        # cert-manager's default is an RSA key in PKCS #1.
        key = run("openssl", "rsa", "-traditional", "-in", self.folder / "tls.key")
        certificate = (self.folder / "tls.crt").read_text()
        return {"ca.crt": self.certificate, "tls.crt": certificate, "tls.key": key}

    def _generate(self, name, subject, *flags):
        files = ["-keyout", self.folder / f"{name}.key", "-out", self.folder / f"{name}.crt"]
        kind = ["-x509", "-newkey", "rsa:2048", "-nodes", "-days", "90"]
        run("openssl", "req", *kind, "-subj", subject, *files, *flags)
