"""Apps with marathon-lb's labels get the same requests from the gateway as from marathon-lb.

No package registry has marathon-lb. With MEROS_TEST_MARATHON_LB naming a checkout, and with Debian's haproxy and
python3-{pycurl,requests,dateutil,jwt,six}, the table is also checked against that program.
"""

import http.client
import json
import os
import shutil
import tempfile
import unittest
from pathlib import Path

from cluster import MEROS, wait_for
from hosts import Lan

LABELS = {
    "site": {"VHOST": "Site.test,www.site.test"},
    "api": {"VHOST": "site.test", "PATH": "/api /v1"},
    "admin": {"VHOST": "site.test", "PATH": "-i /api/admin", "BACKEND_WEIGHT": "2"},
    "secure": {"VHOST": "secure.test", "REDIRECT_TO_HTTPS": "true"},
    "sticky": {"VHOST": "sticky.test", "STICKY": "true", "HTTP_BACKEND_REDIR": "/start"},
    "closed": {"VHOST": "closed.test", "BACKEND_NETWORK_ALLOWED_ACL": "10.9.0.0/16"},
    "inner": {"VHOST": "inner.test", "GROUP": "internal"},
    "off": {"VHOST": "off.test", "ENABLED": "false"},
}
# Where no app has the request, marathon-lb answers 503 and the gateway 404.
NO_APP = "no app"
ANSWERS = {
    "site.test/": "site",
    "WWW.site.test/api": "site",
    "site.test/api": "api",
    "site.test/apiary?x=1": "api",
    "site.test/v1/users": "api",
    "site.test/API": "site",
    "site.test/x/api": "site",
    "site.test/api/admin/1": "admin",
    "site.test/API/Admin": "admin",
    "secure.test/a?b=c": "301 https://secure.test/a?b=c",
    "sticky.test/start": "sticky mesosphere_server_id",
    "sticky.test/": "301 /start",
    "closed.test/": "403",
    "inner.test/": NO_APP,
    "off.test/": NO_APP,
    "other.site.test/": NO_APP,
}
# In place of marathon-lb's own, which need the files of its image.
TEMPLATES = r"""HAPROXY_HEAD='global\n  stats socket /run/haproxy.sock expose-fd listeners
defaults\n  timeout connect 3s\n  timeout client 9s\n  timeout server 9s\n' \
    HAPROXY_HTTP_FRONTEND_HEAD='\nfrontend marathon_http_in\n  bind *:81\n  mode http\n' \
    HAPROXY_HTTPS_FRONTEND_HEAD='\nfrontend marathon_https_in\n  bind *:82\n  mode http\n'"""


def ask(host, port, url):
    domain, path = url.split("/", 1)
    connection = http.client.HTTPConnection(host.address, port, timeout=20)
    try:
        connection.request("GET", f"/{path}", headers={"Host": domain})
        answer = connection.getresponse()
        if answer.status == 200:
            return f"{answer.read().decode().strip()} {answer.getheader('Set-Cookie', '').split('=')[0]}".strip()
        return NO_APP if answer.status in (404, 503) else f"{answer.status} {answer.getheader('Location', '')}".strip()
    except OSError as error:
        return repr(error)
    finally:
        connection.close()


def app(name, labels):
    return {
        "id": name,
        "cmd": f"exec {MEROS} serve --text {name}",
        "cpus": 0.1,
        "labels": {"HAPROXY_GROUP": "external"} | {f"HAPROXY_0_{key}": value for key, value in labels.items()},
        "healthChecks": [{"protocol": "TCP", "intervalSeconds": 1, "delaySeconds": 0}],
    }


class MarathonLb(unittest.TestCase):
    maxDiff = None

    def assert_answers(self, host, port):
        def answers():
            return {url: ask(host, port, url) for url in ANSWERS}

        try:
            wait_for("the answers", lambda: answers() == ANSWERS)
        except AssertionError:
            self.assertEqual(answers(), ANSWERS, host.logs())

    def test_the_same_labels_lead_to_the_same_apps(self):
        folder = Path(tempfile.mkdtemp(prefix="meros-production-"))
        self.addCleanup(shutil.rmtree, folder)
        lan = Lan(folder)
        self.addCleanup(lan.close)
        host = lan.add("one", 1)
        host.start("master", f"{MEROS} master --allow-anonymous")
        host.start("agent", f"{MEROS} agent --allow-anonymous --master 127.0.0.1 --containerizers mesos")
        host.start("marathon", f"{MEROS} marathon --allow-anonymous --master 127.0.0.1")
        host.start("gateway", f"{MEROS} gateway --master 127.0.0.1")
        (folder / "apps.json").write_text(json.dumps([app(*it) for it in LABELS.items()]))
        wait_for("Marathon", lambda: host.run("curl -sf 127.0.0.1:8080/v2/apps || :"))
        host.run(f"{MEROS} app deploy {folder}/apps.json")
        self.assert_answers(host, 80)

        if checkout := os.environ.get("MEROS_TEST_MARATHON_LB"):
            host.run(f"""{TEMPLATES} /usr/bin/python3 -B {checkout}/marathon_lb.py --marathon http://127.0.0.1:8080 \
                --group external --syslog-socket /dev/null --log-level ERROR --dry >{folder}/haproxy.cfg""")
            host.start("haproxy", f"haproxy -f {folder}/haproxy.cfg")
            self.assert_answers(host, 81)
