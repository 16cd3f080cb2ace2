"""Credentials: their renewal, the authority that they name, and the signing of tokens."""

import asyncio
import base64
import functools
import inspect
import json
import math
import re
import time
import zlib
from collections.abc import Awaitable, Callable, Hashable
from typing import Any

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa, utils

from vipkv import _args as args
from vipkv._pipe import Spawn
from vipkv._status import invalid
from vipkv.errors import UnauthenticatedError

Credential = str | Callable[[], str | Awaitable[str]]

_RENEWAL_PAUSE_SECONDS = 1  # between attempts to renew a token that is still valid
_KEY = re.compile(r"(vipkv1_[0-9A-Za-z]{12}_[0-9A-Za-z]{43}_([0-9a-f]{32}))_([0-9a-f]{8})")


class Bearer:
    """Holds the current credential of a client."""

    def __init__(self, source: Credential, pinned: bool) -> None:
        self.header = ""
        self.authority = ""  # the fingerprint in the newest credential; empty unless the connections need it
        self.renew_at = 0.0
        self.usable_until = 0.0  # until then, calls neither wait for a renewal nor fail with it
        self._source = source
        self._pinned = pinned
        self._renewing: asyncio.Task[None] | None = None
        if not callable(source):
            self._accept(source)
            self.renew_at = math.inf

    @functools.cached_property
    def writer(self) -> Hashable:
        """Is the same for clients whose writes keep their order: with one API key or function, or one user's tokens of one signing key."""
        if inspect.ismethod(self._source):  # each access to a method makes a new object
            return id(self._source.__self__), id(self._source.__func__)
        if callable(self._source):
            return id(self._source)
        claims = _claims_of(self._source.strip())
        return self.header if claims is None else (self.header.partition(".")[0], str(claims.get("sub")))

    def renew(self, spawn: Spawn) -> asyncio.Task[None]:
        """Call the function. Concurrent callers share the call."""
        if self._renewing is None or self._renewing.done():
            self._renewing = spawn(self._renew())
        self.renew_at = min(time.monotonic() + _RENEWAL_PAUSE_SECONDS, self.usable_until)
        return self._renewing

    def refused(self, header: str) -> bool:
        """Note that the cluster has refused a header, and report whether another one can be had."""
        if callable(self._source) and header == self.header:
            self.renew_at = self.usable_until = 0
        return callable(self._source)

    async def _renew(self) -> None:
        result = self._source() if callable(self._source) else self._source
        self._accept(await result if isinstance(result, Awaitable) else result)

    def _accept(self, given: object) -> None:
        text = args.text(given, "credential").strip()
        if not re.fullmatch(r"[!-~]{1,4096}", text):
            raise UnauthenticatedError("the credential is empty, too long, or has characters that none has")
        claims = _claims_of(text)
        if self._pinned:
            self.authority = _authority_of_key(text) if claims is None else _authority_of_token(claims)
        self.header, self.renew_at, self.usable_until = f"Bearer {text}", math.inf, math.inf
        # The lifetime does not depend on this machine's clock. A token that was old already is renewed when it is refused.
        match claims:
            case {"iat": int() | float() as issued, "exp": int() | float() as expires} if expires > issued:
                self.renew_at = time.monotonic() + (expires - issued) / 2
                self.usable_until = time.monotonic() + (expires - issued) * 0.9


def _claims_of(text: str) -> dict[str, Any] | None:
    if not text.startswith("e") or text.count(".") != 2:
        return None
    try:
        return {**json.loads(base64.urlsafe_b64decode(text.split(".")[1] + "=="))}
    except (ValueError, TypeError):
        raise UnauthenticatedError("the token is not a well-formed JWT: check that all of it was passed") from None


def _authority_of_token(claims: dict[str, Any]) -> str:
    authority = claims.get("authority")
    if not isinstance(authority, str) or not re.fullmatch(r"[0-9a-f]{32}", authority):
        raise UnauthenticatedError('the token needs the claim "authority", with which the client verifies the nodes')
    return authority


def _authority_of_key(text: str) -> str:
    parts = _KEY.fullmatch(text)
    if not parts:
        form = "vipkv1_<12 characters>_<43 characters>_<32 digits>_<8 digits>"
        raise UnauthenticatedError(f"the credential is not of the form {form}: check that all of it was passed")
    if zlib.crc32(parts[1].encode()) != int(parts[3], 16):
        raise UnauthenticatedError("the credential has a typing error (its checksum does not match)")
    return parts[2]


def sign_token(key_file: args.Data, *, role: str, user: str | None = None, valid: args.Duration = 300) -> str:
    """Sign a token for a role, without a call to the cluster. It is valid for 1 second to 15 minutes.

    `key_file` is the content of the file from `vipkv tenant token-key create`. If the role allows the action `member`,
    the token reaches the conversations of `user`.
    """
    file = args.data(key_file, "key_file")
    key_id = re.search(rb"^key-id: (\w{12})\s*$", file, re.MULTILINE)
    authority = re.search(rb"^authority: ([0-9a-f]{32})\s*$", file, re.MULTILINE)
    if not key_id or not authority:
        raise invalid("key_file", "must be the content of the file from `vipkv tenant token-key create`")
    seconds = args.millis(valid, "valid", 900_000) // 1000
    if not seconds or not args.text(role, "role"):
        raise invalid("role, valid", "a token needs a role, and must be valid for at least a second")
    now = int(time.time())
    claims = {"role": role, "authority": authority[1].decode(), "iat": now, "exp": now + seconds}
    if user is not None:
        claims["sub"] = args.text(user, "user")
    if user:
        claims["sub_only"] = True
    algorithm, sign = _signer(file)
    header = {"alg": algorithm, "kid": key_id[1].decode(), "typ": "JWT"}
    body = b".".join(_base64(json.dumps(part, separators=(",", ":")).encode()) for part in (header, claims))
    return (body + b"." + _base64(sign(body))).decode()


def _base64(data: bytes) -> bytes:
    return base64.urlsafe_b64encode(data).rstrip(b"=")


def _signer(file: bytes) -> tuple[str, Callable[[bytes], bytes]]:
    try:
        key = serialization.load_pem_private_key(file, None)
    except (ValueError, TypeError, UnsupportedAlgorithm):
        raise invalid("key_file", "has no unencrypted private key in PEM form") from None
    if isinstance(key, ed25519.Ed25519PrivateKey):
        return "EdDSA", key.sign
    if isinstance(key, rsa.RSAPrivateKey):
        return "RS256", lambda body: key.sign(body, padding.PKCS1v15(), hashes.SHA256())
    if isinstance(key, ec.EllipticCurvePrivateKey) and isinstance(key.curve, ec.SECP256R1):
        ecdsa = ec.ECDSA(hashes.SHA256())
        return "ES256", lambda body: b"".join(n.to_bytes(32) for n in utils.decode_dss_signature(key.sign(body, ecdsa)))
    raise invalid("key_file", "must have a key of the kind Ed25519, ECDSA on P-256, or RSA")
