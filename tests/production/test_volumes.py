"""Named volumes on a host of `meros init`, where the frameworks need their rights and a namespace confines its tasks."""

from __future__ import annotations

import json

from cluster import IMAGES, MEROS, SETUP, wait_until_ready
from test_setup import Hosts, eventually, meros

DATABASE = {
    "image": "busybox",
    "command": ["sh", "-c", "printf x >> /data/starts; exec sleep 600"],
    "volumes": ["data:/data"],
    "restart": "always",
    "stop_grace_period": "0s",
}


class Volumes(Hosts):
    def test_a_project_in_a_namespace_has_its_own_volume(self):
        with self.logs_on_failure():
            one = self.one
            one.start(SETUP, f"{MEROS} init --foreground {IMAGES} --agent-flag userns-remap=200000")
            wait_until_ready(one)
            meros(one, "namespace create shop")
            one.run(f"echo '{json.dumps({'services': {'db': DATABASE}, 'volumes': {'data': None}})}' > /var/lib/meros/site.yaml")
            compose = "compose -p shop/site -f /var/lib/meros/site.yaml"
            for starts in ("x", "xx"):
                meros(one, f"{compose} up --monitor 0s")
                eventually(one, f"{MEROS} exec shop/site/db cat /data/starts | grep -x {starts}")
                meros(one, f"{compose} down")

            [volume] = json.loads(meros(one, "volume list --json"))
            self.assertEqual(volume["namespace"], "shop")
            job = f"job run --image busybox -v {volume['name']}:/data"
            self.assertEqual(meros(one, f"{job} --name shop.reader -- cat /data/starts").strip(), "xx")
            self.assertEqual(meros(one, f"{job} -- ls /data").strip(), "")
            meros(one, f"{compose} down --volumes")
            self.assertEqual([it["namespace"] for it in json.loads(meros(one, "volume list --json"))], ["default"])
