"""The history of events, the audit log, and the one target for Prometheus."""

from __future__ import annotations

import json
import os

from cluster import MEROS, ROOT, long_test, wait_for
from test_hosts import OPTIONS, WithDatabase
from test_setup import eventually, meros

AUTHORITY = "/etc/meros/cluster/authority.pem"


def member_of(server, team):
    """Creates a namespace, and returns its member's token."""
    meros(server, f"namespace create {team}")
    return meros(server, f"token create ci --namespace {team} --policy deployer").strip()


def history(server, token=""):
    lines = eventually(server, f"{token and 'MEROS_TOKEN=' + token} {MEROS} events --since 1h --json; echo")
    return [json.loads(line) for line in lines.splitlines() if line]


def scrape(server, target, token):
    return eventually(server, f"curl -sf --cacert {AUTHORITY} -H 'Authorization: Bearer {token}' https://{target.address}:5050/metrics/cluster")


class Monitoring(WithDatabase):
    def test_the_history_outlasts_its_leader_and_members_see_only_their_own(self):
        with self.logs_on_failure():
            one, two, three = self.three_servers()
            shop, blog = member_of(one, "shop"), member_of(one, "blog")
            self.let_lead(three)
            on_one = f"--constraint node.hostname=={one.address}"
            for token, team in ((shop, "shop"), (blog, "blog")):
                one.run(f"MEROS_TOKEN={token} {MEROS} app run --name {team}/web {on_one} --monitor 0s busybox sleep 99999")
            one.run(f"echo hunter2 | MEROS_TOKEN={shop} {MEROS} secret create password -")
            one.run(f"MEROS_TOKEN={shop} {MEROS} job run --name shop.check --image busybox -- sh -c 'exit 7' || [ $? = 7 ]")
            one.run(f"! MEROS_TOKEN={blog} {MEROS} app remove shop/web")
            meros(one, "app restart shop/web")
            wait_for("the end of the old task", lambda: any(it["event"] == "killed" for it in history(one)))
            before = history(one)
            three.switch_off()
            eventually(one, f"{MEROS} masters | grep -E '10.0.0.[12]:5050 +leader'")
            self.assertEqual([it for it in before if it not in history(one)], [])

            seen = history(one, shop)
            changes = [(it["principal"], it["event"], it["subject"].split("?")[0]) for it in seen if it["kind"] == "change"]
            for change in (("shop/ci", "post", "/v2/apps/shop/web"), ("admin", "post", "/v2/apps/shop/web/restart")):
                self.assertEqual(changes.count(change), 1, changes)
            self.assertRegex(" ".join(it["message"] for it in seen if it["event"] == "failed"), "on 10.0.0.*exited with status 7")
            self.assertEqual({it["namespace"] for it in seen}, {"shop"})
            self.assertNotIn("shop", json.dumps(history(one, blog)))
            self.assertNotIn("hunter2", json.dumps(before))
            audit = "".join(host.run("cat /var/lib/meros/master/audit.log") for host in (one, two))
            self.assertRegex(audit, '"principal":"shop/ci".*/objects/secrets')

            for target in (one, two):
                wait_for("the app's use", lambda target=target: 'meros_app_memory_used_bytes{namespace="shop"' in scrape(one, target, shop))
            self.assertIn('meros_app_instances_up{namespace="shop",framework="marathon",app="/shop/web"} 1', scrape(one, two, shop))
            self.assertNotRegex(scrape(one, two, shop), 'blog|meros_host|meros_master|app="/shop"')
            meros(one, f"host remove {three.address} --yes")
            meros(one, "app remove blog/web")
            meros(one, "namespace remove blog --yes")
            meros(one, "namespace create blog --adopt --yes")
            successor = meros(one, "token create ci --namespace blog --policy deployer").strip()
            self.assertNotIn("web", json.dumps(history(one, successor)))

    @long_test
    def test_prometheus_works_with_the_example_and_tells_of_an_app_that_is_down(self):
        with self.logs_on_failure():
            one = self.one
            self.init(one, f"{OPTIONS} --master-flag usage-interval=2secs")
            meros(one, "app run --name web --monitor 0s busybox sleep 99999")
            meros(one, "app run --name 'big' --cpus 99 --detach busybox sleep 99999")
            one.run(f"""
                cp -r {ROOT}/examples/monitoring /run && cp {AUTHORITY} /run/monitoring && cd /run/monitoring
                {MEROS} token create prometheus --policy cluster-viewer --expires never > token
                sed -i 's/15s/1s\\n  evaluation_interval: 1s/' prometheus.yml""")
            options = "--config.file=/run/monitoring/prometheus.yml --storage.tsdb.path=/run/data --web.listen-address=127.0.0.1:9090"
            one.start("prometheus", f"{os.environ['MEROS_TEST_PROMETHEUS']} {options}")

            def query(text):
                answer = eventually(one, f"curl -sf 127.0.0.1:9090/api/v1/query --data-urlencode 'query={text}'")
                return [it["metric"] for it in json.loads(answer)["data"]["result"]]

            down = wait_for("the alert", lambda: query('ALERTS{alertname="MerosAppDown"}'))
            self.assertEqual([it["app"] for it in down], ["/big"])
            for metric in ('meros_app_memory_used_bytes{app="/web"}', "meros_host_memory_used_bytes", "meros_master_elected"):
                wait_for(metric, lambda metric=metric: query(f"{metric} > 0"))
            self.assertEqual([it["state"] for it in query('meros_needs_attention{name="/big"}')], ["waiting"])
