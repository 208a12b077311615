"""The store and the election, through the masters' JSON routes."""

import threading
import unittest

from meros import Conflict, Leadership, LeaseEnded, MerosError, Store
from meros.testing import Cluster, wait_for


class Rows(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(agents=0))
        self.store = Store("test", self.cluster.context)

    def test_transactions_are_whole_and_outlast_the_master(self):
        version = self.store.commit({"a": b"\xff\0", "b": "ü"}, expect={"a": 0})
        with self.assertRaisesRegex(Conflict, "^a was changed"):
            self.store.commit({"b": None}, expect={"a": version + 1})
        with self.assertRaises(MerosError) as refusal:
            self.store.commit({str(number): "" for number in range(129)})
        self.assertEqual(refusal.exception.status, 400)
        for page in range(12):
            self.store.commit({f"many/{page:02}/{number:03}": "x" * 4000 for number in range(100)})
        self.cluster.master.kill()
        self.cluster.master.start()
        self.assertEqual([self.store.get(key).value for key in "ab"], [b"\xff\0", "ü".encode()])
        self.assertEqual(len({row.key for row in self.store.list("many/")}), 1200)
        self.assertIsNone(self.store.get("0"))

    def test_a_leader_that_has_resigned_is_followed_and_can_no_longer_write(self):
        first, others = Leadership(self.store, seconds=300), []
        threading.Thread(target=lambda: others.append(Leadership(self.store, seconds=300))).start()
        first.store.commit({"owner": "first"})
        self.assertEqual(others, [])
        first.resign()
        (second,) = wait_for("the next leader", lambda: others)
        self.addCleanup(second.resign)
        self.assertGreater(second.token, first.token)
        with self.assertRaises(LeaseEnded):
            first.store.commit({"owner": "still the first"})
        self.assertEqual(self.store.get("owner").value, b"first")
