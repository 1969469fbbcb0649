"""A certificate authority that issues what the operator would. docs/design/certificates.md explains the names."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from tempfile import mkdtemp

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ec import SECP256R1, EllipticCurvePrivateKey, generate_private_key
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

ISSUER = "CN=soak"
YEAR_SECONDS = 365 * 86_400


class Authority:
    def __init__(self) -> None:
        self._key = generate_private_key(SECP256R1())
        self._certificate = self._sign(ISSUER, self._key, x509.BasicConstraints(True, None), YEAR_SECONDS)

    def issue(self, link: Path, names: Sequence[str], seconds: int) -> float:
        """Replaces all files behind a link at once, as the kubelet does. Returns the expiry in Unix seconds."""
        key = generate_private_key(SECP256R1())
        dns_names = x509.SubjectAlternativeName([x509.DNSName(f"{name}.coterie.internal") for name in names])
        certificate = self._sign(f"CN={names[0]}", key, dns_names, seconds)

        files = Path(mkdtemp(dir=link.parent))
        (files / "ca.pem").write_bytes(self._certificate.public_bytes(Encoding.PEM))
        (files / "tls.pem").write_bytes(certificate.public_bytes(Encoding.PEM))
        (files / "tls.key").write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))

        (files / "link").symlink_to(files)
        (files / "link").replace(link)
        return certificate.not_valid_after_utc.timestamp()

    def _sign(
        self, subject: str, key: EllipticCurvePrivateKey, extension: x509.ExtensionType, seconds: int
    ) -> x509.Certificate:
        builder = x509.CertificateBuilder(
            issuer_name=x509.Name.from_rfc4514_string(ISSUER),
            subject_name=x509.Name.from_rfc4514_string(subject),
            public_key=key.public_key(),
            serial_number=x509.random_serial_number(),
        )
        now = datetime.now(UTC)
        builder = builder.not_valid_before(now - timedelta(minutes=1)).not_valid_after(now + timedelta(seconds=seconds))
        return builder.add_extension(extension, critical=False).sign(self._key, SHA256())
