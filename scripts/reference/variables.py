"""The environment variables. Those of options are described by the option's help, and the others here."""

from dataclasses import fields

from sequencer.cli.connection import ConnectionOptions
from sequencer.object_store._bucket import _CREDENTIALS
from sequencer.object_store._location import _OPTIONS

from reference.command_tree import PROGRAM, commands
from reference.markdown import code, page, table

_WITHOUT_OPTION = {
    "SEQUENCER_HOST": (
        "Kubernetes, in the arguments of a pod",
        "Address of the pod's Kubernetes node. The operator sets it, so that a replica reads from a member there.",
    ),
    "SEQUENCER_DEV_ISSUER": (
        "`sequencer http`",
        "The public key of `sequencer token`, which `manifests --dev` sets. A gateway with `tokens` refuses it.",
    ),
    "SEQUENCER_GROUP_ACCESS": (
        "all processes",
        "`1` admits the group of the files, which are [private](security.md#files) by default.",
    ),
    "SEQUENCER_LOG_FORMAT": (
        "processes that log",
        "`json` writes each log record as one JSON object, instead of one line of `key=value` pairs.",
    ),
    "SEQUENCER_MEMBERS_DIR": (
        "clients, replicas, gateways",
        "Directory that contains the data directories of this host's nodes, by node id. A reader in a container "
        "finds their sockets there, and [reads the log from shared memory](client-protocol.md).",
    ),
    "SEQUENCER_NODE_TLS_DIR": (
        "nodes",
        "Default for `tls_directory` in the [configuration](node-config.md).",
    ),
    "SEQUENCER_PLAIN_METRICS": (
        "replicas, gateways, the archiver",
        "`1` serves the metrics also to clients without a certificate. Otherwise, a process with TLS answers only "
        "their probes.",
    ),
    "SEQUENCER_PORTABLE": (
        "all processes",
        "`1` makes a process on Linux [work as on macOS](../guides/laptop.md), for tests. It needs `psutil`.",
    ),
    "SEQUENCER_TEST_FIRST_VERSION": (
        "nodes",
        "Lets a new cluster begin at an older cluster version, for tests.",
    ),
    "SEQUENCER_PUBLISH": (
        "replicas, gateways",
        "Schema ids that the code may send, separated by commas; the operator sets it from `spec.publish`. The process "
        "refuses to start if its code sends another schema. The leader enforces the permission in any case.",
    ),
    "SEQUENCER_EVICTION": (
        "nodes",
        "`SIZE:FREE` in bytes, from the operator. A node whose disk has this size adds `FREE` to its reserve.",
    ),
    "SEQUENCER_READERS_SOCKET": (
        "nodes",
        "`1` creates a socket in the data directory, for readers in other containers; see `SEQUENCER_MEMBERS_DIR`.",
    ),
    "SEQUENCER_REPLICA": (
        "Kubernetes, in the arguments of a pod",
        "Index of the pod in its StatefulSet. The operator sets it, as the id of a replica or the name of a gateway.",
    ),
    "SEQUENCER_STORE_KEY": (
        "processes that use an object store",
        "Keys that [encrypt the stored objects](../guides/backup-and-restore.md#encrypt-it), separated by spaces. "
        "The first one encrypts, and all of them decrypt.",
    ),
    "SEQUENCER_TCP_ONLY": (
        "nodes, clients",
        "`1` turns off the Unix sockets and the shared memory that processes on one host use instead of TCP.",
    ),
    "SEQUENCER_TUNNEL": (
        "clients, commands",
        "Unix socket that carries all connections to the cluster. [`kubectl sequencer`](../guides/kubectl.md) sets it.",
    ),
}
_MEANINGS = {
    "SEQUENCER_ACCEPT_CODE": "Version of a gateway that may take the role without the proof of a canary.",
    "SEQUENCER_ADDRESSES": "Addresses at which the members serve the log, as host:port, separated by commas.",
    "SEQUENCER_ADMIN": "Admin endpoints of nodes, as host:port or URL, separated by commas. One is enough.",
    "SEQUENCER_CHECK_CODE": "1 makes the check of changed code stricter, and 0 turns it off.",
    "SEQUENCER_IGNORE_SERVICE": "Services and gateway groups whose state need not be restorable, separated by spaces.",
    "SEQUENCER_SECRET_FILE": "File with the secret of the credentials that `SEQUENCER_IDENTITY` names.",
    "SEQUENCER_STORE_MIB": "MiB of log between two snapshots in the object stores.",
    "SEQUENCER_STORE": "Object stores with snapshots and the older log, as URLs, separated by spaces.",
    "SEQUENCER_TLS_DIR": "Directory with ca.crt, tls.crt and tls.key. Clients in Python and Rust read it too.",
}
"""Meanings of the variables for which the help of an option is misleading or incomplete."""
_INTRODUCTION = """\
A flag overrides its variable. `Connection.from_environment()` reads the same variables as the [connection
options](commands.md#connection-options); [Connect to a cluster](../guides/connect.md) explains how they combine
with profiles. For a switch such as `--init`, the variable is `1` or `true`."""
_OTHERS = """\
`XDG_CONFIG_HOME` is the directory that contains `sequencer/profiles`; the default is `~/.config`. The operator
names itself after `POD_NAME` in its Lease. [Object stores](../guides/backup-and-restore.md#set-up-a-backup)
use the variables of their provider, which include:"""


def variables() -> dict[str, tuple[str, str]]:
    """Return each variable with who reads it, and its meaning."""
    connection = {field.name for field in fields(ConnectionOptions)}
    uses: dict[str, dict[str, list[str]]] = {}
    meanings: dict[str, str] = {}
    for command in commands(PROGRAM):
        connects = {one.name for one in command.parameters} >= connection
        for one in command.parameters:
            if one.envvar:
                is_common = connects and one.name in connection
                flag = one.opts[0] if one.param_type_name == "option" else one.metavar or one.name.upper()
                places = uses.setdefault(one.envvar, {}).setdefault(flag, [])
                places.append("all commands that connect" if is_common else code(command.path))
                if is_common or one.envvar not in meanings:
                    meanings[one.envvar] = _MEANINGS.get(one.envvar, one.help)
    found = {
        name: (
            "; ".join(f"`{flag}` of {', '.join(dict.fromkeys(places))}" for flag, places in flags.items()),
            meanings[name],
        )
        for name, flags in uses.items()
    }
    return dict(sorted((found | _WITHOUT_OPTION).items()))


def pages() -> dict[str, str]:
    """Render the page about environment variables."""
    rows = [(code(name), *cells) for name, cells in variables().items()]
    providers = [
        (code(f"{scheme}://"), code(*names, *(one for listed in _OPTIONS[scheme].values() for one in listed)))
        for scheme, names in _CREDENTIALS.items()
    ]
    text = page(
        "Environment variables",
        "the options of the commands and scripts/reference/variables.py",
        _INTRODUCTION,
        table(("variable", "read by", "meaning"), rows),
        "## Variables of other software",
        _OTHERS,
        table(("store", "variables"), providers),
    )
    return {"environment.md": text}
