"""How the operator reaches the pods of one cluster: with its certificate, without TLS, or in this order."""

import functools
import os
import ssl
import tempfile
from dataclasses import dataclass
from typing import IO, Any

from sequencer_operator.api.security import Tls
from sequencer_operator.certificates import KeyPair
from sequencer_operator.plan.facts import Identity
from sequencer_operator.plan.names import certified_name
from sequencer_operator.plan.permissions import MEMBERS, pod_tls
from sequencer_operator.plan.tls_facts import TlsSecret

Way = tuple[str, dict[str, Any]]
"""Scheme of a URL, and options of the request."""
PLAIN: Way = ("http", {})


@dataclass(frozen=True)
class Channel:
    """A cluster, and the operator's certificate for it."""

    cluster: str
    namespace: str
    tls: Tls
    identity: Identity | None
    secret: TlsSecret | None

    def ways_to(self, other: str) -> tuple[Way, ...]:
        """Return the ways to try for a pod with this identity."""
        if self.identity is None or not (of_pods := pod_tls(self.tls, self.identity)):
            return (PLAIN,)
        # An image of the first release has no TLS, which shows at the first answer of a new cluster.
        may_be_plain = self.identity.tls == "Starting" if other == MEMBERS else of_pods == "optional"
        context = None if self.secret is None else _context(self.secret.pair)
        options = {"ssl": context, "server_hostname": certified_name(self.cluster, self.namespace, other)}
        return (*([("https", options)] if context else []), *([PLAIN] if may_be_plain else []))


def _memory_file() -> IO[bytes]:
    """Open a file without a name. A Python that was built for an old C library lacks `memfd_create`."""
    if hasattr(os, "memfd_create"):
        return os.fdopen(os.memfd_create("key"), "wb", buffering=0)
    return tempfile.TemporaryFile(buffering=0, dir="/dev/shm")


@functools.lru_cache(maxsize=256)
def _context(pair: KeyPair) -> ssl.SSLContext | None:
    """Return None for a damaged certificate, which the plan then replaces."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    # Python reads keys only from files. This one exists only in memory.
    with _memory_file() as file:
        file.write(f"{pair.chain}\n{pair.key}".encode())
        try:
            context.load_verify_locations(cadata=pair.trusted)
            context.load_cert_chain(f"/proc/self/fd/{file.fileno()}")
        except ssl.SSLError, ValueError, TypeError:
            return None
    return context
