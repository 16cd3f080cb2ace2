import base64
import hashlib
import json
import socket
import ssl
import sys
from pathlib import Path

import pytest
from cluster import CREDENTIAL, DEMO, ENDPOINTS, events, until
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

import vipkv

FOREIGN = events("foreign")[0]
HANDSHAKE_BYTES = 150  # the client's end of a TLS 1.3 handshake and its goodbye take less, and a call with a credential more


def encrypted_bytes(proxy):
    """Return the most encrypted bytes that the client has sent on one connection."""
    sums = []
    for rest in map(bytes, proxy.sent):
        sums.append(0)
        while len(rest) >= 5:
            length = int.from_bytes(rest[3:5])
            sums[-1] += length if rest[0] == 23 else 0
            rest = rest[5 + length :]
    return max(sums)


def test_node_of_the_cluster_gets_the_credential(connect, proxy):
    between = proxy()
    connect(between.endpoint).get("k")
    assert encrypted_bytes(between) > HANDSHAKE_BYTES
    connect(between.endpoint.replace("127.0.0.1", "localhost")).get("k")
    connect(ca=Path(DEMO["ca"]).read_text()).get("k")


def test_node_of_another_cluster_gets_none(connect, proxy):
    between = proxy(FOREIGN["endpoints"][0])
    with pytest.raises(vipkv.UntrustedServerError, match="not in the cluster"):
        connect(between.endpoint).put("k", "v")
    assert encrypted_bytes(between) < HANDSHAKE_BYTES
    connect([between.endpoint, ENDPOINTS[0]]).get("k")


def test_nor_does_it_after_a_node_of_the_cluster_has_shown_the_certificate(connect, proxy):
    targets = [ENDPOINTS[0]]
    between = proxy(lambda: targets.pop() if targets else FOREIGN["endpoints"][0])
    with pytest.raises(vipkv.UntrustedServerError):
        connect(between.endpoint).put("k", "v")
    assert encrypted_bytes(between) < HANDSHAKE_BYTES


@pytest.mark.skipif(sys.platform != "linux", reason="needs a second loopback address")
def test_node_under_a_wrong_name_gets_none(connect, proxy):
    between = proxy(host="127.0.0.2")
    with pytest.raises(vipkv.UntrustedServerError, match=r"--names 127\.0\.0\.2"):
        connect(between.endpoint).put("k", "v")
    assert encrypted_bytes(between) < HANDSHAKE_BYTES


def test_credential_of_another_cluster_is_not_sent_over_these_connections(connect, proxy):
    between = proxy()
    with pytest.raises(vipkv.UnauthenticatedError, match="another cluster"):
        connect(between.endpoint, lambda: CREDENTIAL).with_credential(FOREIGN["credential"]).get("k")
    assert between.sent == []


@pytest.fixture(scope="module")
def new_authority():
    """Wait until the foreign node shows both authorities, and return the new one's fingerprint."""
    context, chain = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), []
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(["h2"])

    def shows_both():
        with context.wrap_socket(socket.create_connection(FOREIGN["endpoints"][0].split(":"))) as tls:
            chain[:] = [c.public_bytes().encode() for c in tls._sslobj.get_unverified_chain()]
        return len(chain) > 2

    until("the node shows both authorities", shows_both)
    key = x509.load_pem_x509_certificate(chain[1]).public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return hashlib.sha256(key).hexdigest()[:32]


@pytest.mark.usefixtures("new_authority")
def test_credential_of_the_old_authority_works_while_that_is_being_replaced(connect):
    connect(FOREIGN["endpoints"], FOREIGN["credential"]).put("k", "v")
    connect(FOREIGN["endpoints"], FOREIGN["credential"], ca=Path(FOREIGN["ca"]).read_text()).put("k", "v")  # as a stock client


def test_credential_of_the_new_authority_reaches_the_node(connect, new_authority):
    claims = base64.urlsafe_b64encode(json.dumps({"authority": new_authority}).encode()).decode().rstrip("=")
    with pytest.raises(vipkv.UnauthenticatedError):  # the node's answer to a token without a signature
        connect(FOREIGN["endpoints"], f"e30.{claims}.AAAA").get("k")
