"""Hosts get an image from each other, and before an update needs it."""

from __future__ import annotations

import io
import json
import os
import re
import subprocess
import tarfile

from cluster import MEROS, SETUP, wait_for, wait_until_ready
from hosts import CLIENT
from test_hosts import WithDatabase
from test_images import IMAGES, OPTIONS, digest_of
from test_setup import eventually, meros, tasks

REPOSITORY = f"{CLIENT}:5000/shop"
LAYER_BYTES = 10 << 20


def add(archive, name, content):
    entry = tarfile.TarInfo(name)
    entry.size = len(content)
    archive.addfile(entry, io.BytesIO(content))


class Layers(WithDatabase):
    def start_registry(self):
        storage = {"filesystem": {"rootdirectory": str(self.lan.folder / "registry")}}
        file, self.log = self.lan.folder / "registry.yml", self.lan.folder / "registry.log"
        file.write_text(json.dumps({"version": 0.1, "storage": storage, "http": {"addr": f"{CLIENT}:5000"}}))
        with self.log.open("w") as log:
            registry = subprocess.Popen(["docker-registry", "serve", file], stdout=log, stderr=subprocess.DEVNULL)
        self.addCleanup(registry.wait)
        self.addCleanup(registry.kill)

    def push(self, tag):
        """Busybox, and a layer of its own."""
        layer, file = io.BytesIO(), self.lan.folder / f"{tag}.tar"
        with tarfile.open(fileobj=layer, mode="w") as archive:
            add(archive, "payload", os.urandom(LAYER_BYTES))
        with tarfile.open(IMAGES / "busybox.tar") as base, tarfile.open(file, "w") as image:
            (manifest,) = json.load(base.extractfile("manifest.json"))
            config = json.load(base.extractfile(manifest["Config"]))
            config.pop("history", None)
            config["rootfs"]["diff_ids"].append(digest_of(layer.getvalue()))
            for name in manifest["Layers"]:
                add(image, name, base.extractfile(name).read())
            add(image, "own.tar", layer.getvalue())
            add(image, "config.json", json.dumps(config).encode())
            add(image, "manifest.json", json.dumps([{"Config": "config.json", "Layers": [*manifest["Layers"], "own.tar"]}]).encode())
        eventually(self.one, f"skopeo copy --insecure-policy --dest-tls-verify=false docker-archive:{file} docker://{REPOSITORY}:{tag}")

    def copies_sent(self):
        sizes = re.findall(r'"GET /v2/shop/blobs/\S+ HTTP/1.1" 20\d (\d+)', self.log.read_text())
        return sum(map(int, sizes)) // LAYER_BYTES

    def has_pulled(self, host):
        """Only the update names its image by a digest."""
        return "shop@sha256:" in host.run("cat /var/lib/meros/agent/images/*/names.json")

    def test_the_registry_sends_one_copy_and_all_hosts_have_it_while_a_canary_waits(self):
        with self.logs_on_failure():
            hosts = (self.one, self.two, self.three)
            _, token = self.init(self.one, OPTIONS)
            for host in hosts[1:]:
                host.enable(SETUP, f"{MEROS} join {token} {OPTIONS}")
            for host in hosts[1:]:
                wait_until_ready(host)
            self.start_registry()
            self.push(1)
            self.push(2)
            meros(self.one, "namespace create shop")
            credential = meros(self.one, "token create ci -n shop --policy deployer").strip()
            member = f"MEROS_TOKEN={credential} {MEROS}"

            self.one.run(f"{member} app run -n shop --name web --replicas 3 --stop-grace-period 0s {REPOSITORY}:1 sleep 99999")
            self.assertEqual(len(set(tasks(self.one, "/shop/web").values())), 3)
            self.assertEqual(self.copies_sent(), 1)

            self.one.run(f"{member} app update -n shop web --image {REPOSITORY}:2 --canary 1")
            wait_for("the new image on all hosts", lambda: all(self.has_pulled(host) for host in hosts))
            self.assertEqual(self.copies_sent(), 2)
            running = json.loads(meros(self.one, "app show /shop/web --json"))
            self.assertEqual(sum(it["version"] == running["version"] for it in running["tasks"]), 1)
