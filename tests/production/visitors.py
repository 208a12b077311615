"""Clients that come over HTTPS through the servers' gateways, and keep their connections as browsers do."""

from __future__ import annotations

import http.client
import random
import socket
import ssl
import time
from collections import defaultdict

from cluster import Cluster
from hosts import Host, shell

ZONE = "shop.test"


def give_certificate(cluster: Cluster) -> None:
    shell(f"""
        cd {cluster.folder}
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500 -subj /CN=shop -keyout shop.key -out shop.crt \
            -addext 'subjectAltName=DNS:*.{ZONE}' -addext basicConstraints=CA:FALSE
        cat shop.crt shop.key >shop.pem""")
    cluster.meros("domain", "grant", ZONE, "shop")
    cluster.meros("secret", "create", "tls", str(cluster.folder / "shop.pem"), user="shop")
    cluster.meros("certificate", "create", "tls", user="shop")


class Visitors:
    def __init__(self, cluster: Cluster, domain: str) -> None:
        self._servers, self._domain = cluster.servers, domain
        self._tls = ssl.create_default_context(cafile=cluster.folder / "shop.crt")
        self._served: dict[Host, int] = {}
        self._idle: dict[Host, list[tuple[float, http.client.HTTPConnection]]] = defaultdict(list)

    def __del__(self) -> None:
        for idle in self._idle.values():
            for _, connection in idle:
                connection.close()

    def visit(self, number: int, failed: tuple[Host, ...] = ()) -> None:
        """Asks any server, as a balancer in front would: another one only if that is lost or hasn't come up yet."""
        servers = [host for host in self._servers if host.is_reachable and host not in failed]
        assert servers, "no server is up"
        host = random.choice(servers)
        reconnections = host.reconnections
        try:
            status, page = self.get(host)
        except OSError:
            if host.is_reachable and self._served.get(host) == host.reconnections == reconnections:
                raise
            return self.visit(number, (*failed, host))
        self._served[host] = reconnections
        assert status == 200 and "Welcome to nginx!" in page, (host, status, page)

    def get(self, host: Host) -> tuple[int, str]:
        connection = self._connection(host)
        try:
            connection.request("GET", "/")
            answer = connection.getresponse()
            page = answer.read().decode()
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            raise OSError(f"{host}: {error!r}") from None
        if not answer.will_close:
            self._idle[host].append((time.monotonic(), connection))
        return answer.status, page

    def _connection(self, host: Host) -> http.client.HTTPConnection:
        try:
            while True:
                since, connection = self._idle[host].pop()
                if time.monotonic() - since < 0.5:
                    return connection
                connection.close()
        except IndexError:
            connection = http.client.HTTPConnection(self._domain)
            plain = socket.create_connection((host.address, 443), 20)
            connection.sock = self._tls.wrap_socket(plain, server_hostname=self._domain)
            return connection
