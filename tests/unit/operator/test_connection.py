"""Both clients of the API server accept a CA that kubectl accepts, also with the strict defaults of Python.

Input: a real TLS server whose CA has no key usage.
"""

import asyncio
import json
import ssl
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

import aiohttp
import kopf
import pytest
from aiohttp import web
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from kubernetes.aio.client import ApiClient, Configuration
from sequencer_operator.handlers import login
from sequencer_operator.kube import KubeApi
from sequencer_operator.process import load_config

PEM = serialization.Encoding.PEM


def certificate(name, key, signer, extension):
    subject, issuer = (x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, one)]) for one in (name, "ca"))
    now, day = datetime.now(UTC), timedelta(1)
    made = x509.CertificateBuilder(issuer, subject, key.public_key(), 1, now - day, now + day)
    return made.add_extension(extension, critical=True).sign(signer, hashes.SHA256()).public_bytes(PEM)


def test_a_ca_without_a_key_usage_is_accepted(tmp_path, monkeypatch):
    signer, key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    ca, own, config = (tmp_path / name for name in ("ca.crt", "server.pem", "kubeconfig"))
    ca.write_bytes(certificate("ca", signer, signer, x509.BasicConstraints(ca=True, path_length=None)))
    names = x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))])
    secret = key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    own.write_bytes(certificate("api", key, signer, names) + secret)
    monkeypatch.setattr(Configuration, "_default", None)
    monkeypatch.setattr("kubernetes.aio.config.kube_config.KUBE_CONFIG_DEFAULT_LOCATION", str(config))
    monkeypatch.setenv("KUBECONFIG", str(config))
    monkeypatch.setenv("NO_PROXY", "*")
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    # In a pod, kopf would otherwise take the service account of that pod.
    monkeypatch.setattr(kopf, "login_with_service_account", lambda **_: None)

    async def answer(_):
        return web.json_response({"items": []})

    async def story():
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(own)
        runner = web.ServerRunner(web.Server(answer))
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context).start()
        server = f"https://127.0.0.1:{runner.addresses[0][1]}"
        entries = {
            "clusters": [{"name": "c", "cluster": {"server": server, "certificate-authority": str(ca)}}],
            "users": [{"name": "c", "user": {"token": "none"}}],
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "c"}}],
        }
        config.write_text(json.dumps({"current-context": "c", **entries}))
        try:
            async with ApiClient(await load_config()) as client, aiohttp.ClientSession() as session:
                assert await KubeApi(client).list("Pod") == []
                async with session.get(
                    server, ssl=login(settings=kopf.OperatorSettings()).as_ssl_context()
                ) as found:
                    assert found.status == 200
                with pytest.raises(aiohttp.ClientConnectorCertificateError):
                    await session.get(server, ssl=ssl.create_default_context(cafile=ca))
        finally:
            await runner.cleanup()

    asyncio.run(story())
