"""A cluster that requires TLS, with certificates as the operator issues them."""

import tempfile
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

from sequencer.admin.endpoint import AdminClient
from sequencer.client import Client
from sequencer_operator.certificates import issue, new_authority
from sequencer_operator.plan.tls_facts import TlsSecret
from support.processes.cluster import Cluster


class Certificates:
    """A CA, and a directory for each identity."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir(parents=True)
        self.directory = directory
        self.authority = new_authority(datetime.now(UTC) - timedelta(10), 100)
        self.trusted = self.authority.chain
        self.digest = ""

    def write(
        self, identity: str, rules: str = "", *, domain: str = "test", age_days: int = 0, name: str = ""
    ) -> str:
        """Issue a certificate for one day, and replace all files at once, as a kubelet does."""
        pair = issue(self.authority, [f"{identity}.{domain}"], datetime.now(UTC) - timedelta(age_days), 1)
        secret = TlsSecret(pair=replace(pair, trusted=self.trusted), rules=rules)
        content = Path(tempfile.mkdtemp(dir=self.directory))
        for file, text in (secret.pair.files | {"access.toml": rules}).items():
            (content / file).write_text(text)
        (link := self.directory / "next").symlink_to(content)
        self.digest = secret.digest
        return str(link.replace(self.directory / (name or identity)))


class SecureCluster(Cluster):
    """Three nodes with these rules, and an administrator named `operator`."""

    def __init__(self, directory: Path, rules: str, *, version: int | None = None) -> None:
        self.certificates = Certificates(directory / "tls")
        self.rules = f"{rules}\n[identities.operator]\nadminister = true\n"
        self._operator = self.certificates.write("operator")
        paths = {node: self.certificates.write("members", self.rules, name=str(node)) for node in (1, 2, 3)}
        super().__init__(
            directory, wrap=lambda node: ("env", f"SEQUENCER_NODE_TLS_DIR={paths[node]}"), version=version
        )

    def admin(self, node: int) -> AdminClient:
        """Return a client for the admin endpoint of a node."""
        return AdminClient(self.configs[node].admin, tls=self._operator)

    def client(self) -> Client:
        """Return a client that may do everything."""
        return Client(list(self.addresses.values()), cluster=self.name, tls=self._operator)

    def renew(self, *nodes: int) -> None:
        """Give nodes a new certificate and the current rules, and wait until they use them."""
        for node in nodes or self.configs:
            self.certificates.write("members", self.rules, name=str(node))
            self.wait_for_certificates(node, self.certificates.digest)
