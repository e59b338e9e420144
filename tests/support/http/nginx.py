"""A real nginx before HTTP gateways, with its default rules for proxying."""

import contextlib
import shutil
import socket
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

from sequencer.local import free_ports
from support.processes.debian_programs import unpack
from support.processes.dev_cluster import wait_for


@contextlib.contextmanager
def nginx(folder: Path, ports: Sequence[int], *, page: str = "") -> Iterator[int]:
    """Run nginx with its files in a new folder, and provide its port.

    Args:
        ports: Those of the gateways, which get the requests in turn. A closed one is skipped.
        page: The content of `/page.html`.
    """
    # Installing the package would start a server.
    program = shutil.which("nginx") or unpack("nginx") / "usr/sbin/nginx"
    (port,) = free_ports(1)
    folder.mkdir()
    (folder / "page.html").write_text(page)
    temporary = " ".join(
        f"{one}_temp_path {one};" for one in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    )
    # By default, nginx would leave a gateway out for 10 s after each failure.
    servers = " ".join(f"server 127.0.0.1:{one} max_fails=0;" for one in ports)
    (folder / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid nginx.pid; error_log error.log; events {{}}
        http {{
            access_log access.log; {temporary}
            upstream gateways {{ {servers} }}
            server {{
                listen 127.0.0.1:{port};
                location = /page.html {{ root .; default_type text/html; }}
                location / {{ proxy_pass http://gateways; }}
            }}
        }}
    """)
    with subprocess.Popen([program, "-e", "stderr", "-p", folder, "-c", "nginx.conf"]) as process:

        def listens() -> bool | None:
            assert process.poll() is None, "nginx has ended"
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0 or None

        try:
            wait_for(listens, "the start of nginx")
            yield port
        finally:
            process.kill()
