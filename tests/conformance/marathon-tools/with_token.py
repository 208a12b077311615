"""Uses marathon-python with a token at a standby master, by both of Marathon's paths."""

import os
import time

from marathon import MarathonApp, MarathonClient

URL, TOKEN = "http://" + os.environ["MASTER"], os.environ["TOKEN"]

client = MarathonClient(URL, username="any", password=TOKEN)
client.create_app("/shop/web", MarathonApp(cmd="sleep 600", cpus=0.1, mem=32, instances=1))
while client.get_app("/shop/web").tasks_running < 1:
    time.sleep(0.1)

client = MarathonClient(URL + "/service/marathon", username="any", password=TOKEN)
assert [app.id for app in client.list_apps()] == ["/shop/web"]
client.delete_app("/shop/web", force=True)
while client.list_tasks():
    time.sleep(0.1)
print("marathon-python works at the one address")
