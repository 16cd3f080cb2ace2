"""Finds the certificates by which a node is verified.

A credential has the fingerprint of its cluster's certificate authority. The client takes the authority's certificate from
a handshake that sends nothing else, and makes it the only root of the real connection.
"""

import asyncio
import contextlib
import hashlib
import ssl
from typing import NamedTuple

from cryptography import exceptions, x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from vipkv.errors import UnavailableError, UntrustedServerError

_WRONG_HOST = (62, 64)  # OpenSSL's codes for a certificate with other names or addresses


class Address(NamedTuple):
    name: str  # host:port
    host: str
    port: int


async def fetch_roots(address: Address, ip: str, authority: str) -> bytes:
    """Return, in PEM form, the certificates in a server's chain that stand for the authority."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    chain = _authorities(await _handshake(address, ip, context))
    own = next((c for key, c in chain if key == authority), None)
    # Only self-signed certificates are roots for OpenSSL. An authority that is being replaced endorses its successor, which
    # becomes a root too: nodes of 0.3.0 send its certificate before the endorsement, and OpenSSL then gives up.
    trusted = {key for key, c in chain if own and _is_issued_by(c, own)}
    roots = [c for key, c in chain if key in trusted and _is_issued_by(c, c)]
    if not roots:
        raise UntrustedServerError(f"{address.name} is not in the cluster that the credential is for: check that they belong together")
    return b"".join(c.public_bytes(Encoding.PEM) for c in roots)


async def explain_refusal(address: Address, ip: str, roots: bytes) -> None:
    """Fail with the reason if the server is not trusted. gRPC does not tell why a connection has failed."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cadata=roots.decode("ascii", "ignore"))
    await _handshake(address, ip, context)


async def _handshake(address: Address, ip: str, context: ssl.SSLContext) -> list[bytes]:
    """Return the server's chain in DER form."""
    context.set_alpn_protocols(["h2"])
    loop = asyncio.get_running_loop()
    try:
        transport, _ = await loop.create_connection(asyncio.Protocol, ip, address.port, ssl=context, server_hostname=address.host)
    except ssl.SSLCertVerificationError as err:
        remedy = f": start the node with --names {address.host}" if err.verify_code in _WRONG_HOST else ""
        raise UntrustedServerError(f"{address.name}: {err.verify_message.rstrip('.')}{remedy}") from err
    except OSError as err:
        if isinstance(err, ssl.SSLError) and err.reason in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE"):
            reason = "it was started with --plaintext, or this is not its client port"
            raise UntrustedServerError(f"{address.name} does not speak TLS: {reason}") from err
        raise UnavailableError(f"cannot connect to {address.name}: {err!r}") from err
    try:
        tls = transport.get_extra_info("ssl_object")
        if hasattr(tls, "get_unverified_chain"):
            return list(tls.get_unverified_chain())
        return [ssl.PEM_cert_to_DER_cert(c.public_bytes()) for c in tls._sslobj.get_unverified_chain()]  # before Python 3.13
    finally:
        transport.abort()


def _authorities(chain: list[bytes]) -> list[tuple[str, x509.Certificate]]:
    """Return the certificates of authorities, with the fingerprints of their keys."""
    found = []
    for der in chain[:10]:
        # What cannot be read is not the authority's certificate.
        with contextlib.suppress(ValueError, x509.ExtensionNotFound, exceptions.UnsupportedAlgorithm):
            c = x509.load_der_x509_certificate(der)
            if c.extensions.get_extension_for_class(x509.BasicConstraints).value.ca:
                key = c.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
                found.append((hashlib.sha256(key).hexdigest()[:32], c))
    return found


def _is_issued_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except (ValueError, TypeError, exceptions.InvalidSignature):
        return False
    return True
