"""Creates and checks X.509 certificates, as PEM text."""

import functools
import itertools
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

_CLOCK_SKEW = timedelta(hours=1)
_USAGES = (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH)
_PEM = serialization.Encoding.PEM


@dataclass(frozen=True)
class KeyPair:
    """A certificate with its private key, and the CAs that its owner trusts."""

    chain: str
    key: str = field(repr=False)
    trusted: str

    @property
    def files(self) -> dict[str, str]:
        """Content of a directory of certificates, by file name."""
        return {"ca.crt": self.trusted, "tls.crt": self.chain, "tls.key": self.key}

    @property
    def expires_at(self) -> datetime | None:
        """End of its validity; None if it is damaged."""
        return next((one.not_valid_after_utc for one in _parse(self.chain)), None)

    def life_left(self, now: datetime) -> float:
        """Return the remaining share of its lifetime; 0 if it is damaged."""
        for one in _parse(self.chain):
            return (one.not_valid_after_utc - now) / max(
                one.not_valid_after_utc - one.not_valid_before_utc, timedelta(seconds=1)
            )
        return 0.0


def bundle(*texts: str) -> str:
    """Join certificates in a fixed order, each one once."""
    return "".join(sorted({one.public_bytes(_PEM).decode() for text in texts for one in _parse(text)}))


def new_authority(now: datetime, days: float) -> KeyPair:
    """Create a CA. Its name is unique, because OpenSSL looks for issuers by name."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = _name(f"sequencer CA {x509.random_serial_number():x}")
    made = _begin(key, name, now, now + timedelta(days), is_authority=True).issuer_name(name)
    text = made.sign(key, hashes.SHA256()).public_bytes(_PEM).decode()
    return KeyPair(text, _write(key), text)


def issue(authority: KeyPair, names: Sequence[str], now: datetime, days: float) -> KeyPair:
    """Create a certificate for both sides of a connection, with a new key.

    Raises:
        ValueError: The CA is not from `new_authority`.
    """
    issuer = _parse(authority.chain)[0]
    signer = serialization.load_pem_private_key(authority.key.encode(), None)
    if not isinstance(signer, ec.EllipticCurvePrivateKey) or signer.public_key() != issuer.public_key():
        raise ValueError(
            "the key of the CA was changed: delete its Secret, so that the operator creates a new CA"
        )
    key = ec.generate_private_key(ec.SECP256R1())
    end = min(now + timedelta(days), issuer.not_valid_after_utc)
    made = (
        _begin(key, _name(names[0].partition(".")[0]), now, end, is_authority=False)
        .issuer_name(issuer.subject)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(name) for name in names]), critical=False)
        .add_extension(x509.ExtendedKeyUsage(_USAGES), critical=False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False
        )
    )
    return KeyPair(
        made.sign(signer, hashes.SHA256()).public_bytes(_PEM).decode(), _write(key), authority.trusted
    )


def why_unusable(pair: KeyPair, name: str, now: datetime) -> str:
    """Return why members would refuse a certificate for this DNS name, as a clause; empty if they accept it."""
    if why := _why_malformed(pair, name):
        return why
    chain = _parse(pair.chain)
    begin, end = max(one.not_valid_before_utc for one in chain), min(one.not_valid_after_utc for one in chain)
    return "" if begin <= now < end else f"it is valid only from {begin:%F %R} to {end:%F %R} UTC"


@functools.lru_cache(maxsize=4096)
def _why_malformed(pair: KeyPair, name: str) -> str:
    chain, trusted = _parse(pair.chain), _parse(pair.trusted)
    if not chain or not trusted:
        return "tls.crt and ca.crt must contain certificates as PEM"
    try:
        key = serialization.load_pem_private_key(pair.key.encode(), None)
    except ValueError, TypeError, UnsupportedAlgorithm:
        return "tls.key must contain an unencrypted key as PEM"
    extensions = [one.value for one in chain[0].extensions]
    names = [
        dns
        for one in extensions
        if isinstance(one, x509.SubjectAlternativeName)
        for dns in one.get_values_for_type(x509.DNSName)
    ]
    rules = {
        "tls.key does not belong to tls.crt": key.public_key() == chain[0].public_key(),
        "its key must be ECDSA P-256 or P-384, Ed25519, or RSA of 2048 to 4096 bits": _is_supported(key),
        f"its first DNS name must be {name}": names[:1] == [name],
        "it needs the usages server auth and client auth": all(
            set(_USAGES) <= set(one) for one in extensions if isinstance(one, x509.ExtendedKeyUsage)
        ),
        "it must not be a CA": not any(
            one.ca for one in extensions if isinstance(one, x509.BasicConstraints)
        ),
        "no CA in ca.crt has issued it": all(itertools.starmap(_is_issued_by, itertools.pairwise(chain)))
        and any(_is_issued_by(one, root) for one in chain for root in trusted),
    }
    return next((why for why, holds in rules.items() if not holds), "")


def _is_supported(key: object) -> bool:
    if isinstance(key, rsa.RSAPrivateKey):
        return key.key_size in (2048, 3072, 4096)
    if isinstance(key, ec.EllipticCurvePrivateKey):
        return isinstance(key.curve, ec.SECP256R1 | ec.SECP384R1)
    return isinstance(key, ed25519.Ed25519PrivateKey)


def _is_issued_by(one: x509.Certificate, issuer: x509.Certificate) -> bool:
    try:
        one.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
        return False
    return True


def _parse(text: str) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(text.encode())
    except ValueError:
        return []


def _name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


def _write(key: ec.EllipticCurvePrivateKey) -> str:
    return key.private_bytes(_PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()).decode()


def _begin(
    key: ec.EllipticCurvePrivateKey, name: x509.Name, now: datetime, end: datetime, *, is_authority: bool
) -> x509.CertificateBuilder:
    usage = x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=is_authority,
        crl_sign=False,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
    return (
        x509.CertificateBuilder()
        .subject_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - _CLOCK_SKEW)
        .not_valid_after(end)
        .add_extension(
            x509.BasicConstraints(ca=is_authority, path_length=0 if is_authority else None), critical=True
        )
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )
