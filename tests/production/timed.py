"""`python3 -m unittest`, which also prints how long each test took, and runs those of tests/left-out-if-slow last."""

import os
import sys
import time
import unittest
from pathlib import Path

LINES = [line.split() for line in (Path(__file__).parents[1] / "left-out-if-slow").read_text().splitlines()]
SECONDS = {words[2]: int(words[1]) for words in LINES if words[:1] == ["production"]}


class TimedResult(unittest.TextTestResult):
    def startTest(self, test):
        self.began = time.monotonic()
        super().startTest(test)

    def stopTest(self, test):
        super().stopTest(test)
        print(f"took {time.monotonic() - self.began:.1f} s: {test.id()}", file=sys.stderr)


class TimedRunner(unittest.TextTestRunner):
    resultclass = TimedResult


class IfInTime(unittest.TestSuite):
    def __init__(self, tests, seconds):
        super().__init__(tests)
        self.seconds = seconds

    def run(self, result, debug=False):
        if time.time() + self.seconds <= float(os.environ.get("MEROS_TEST_DEADLINE") or "inf"):
            return super().run(result, debug)
        for test in self:
            result.startTest(test)
            result.addSkip(test, "left out on a slow machine")
            result.stopTest(test)
        return result


class Loader(unittest.TestLoader):
    last = None

    def discover(self, *arguments, **options):
        self.last = []
        found = super().discover(*arguments, **options)
        return unittest.TestSuite([found, *sorted(self.last, key=lambda suite: -suite.seconds)])

    def loadTestsFromTestCase(self, case):
        tests = super().loadTestsFromTestCase(case)
        seconds = SECONDS.get(case.__module__) or SECONDS.get(f"{case.__module__}.{case.__name__}")
        if self.last is None or not seconds:
            return tests
        self.last.append(IfInTime(tests, seconds))
        return unittest.TestSuite()


if __name__ == "__main__":
    unittest.main(module=None, testRunner=TimedRunner, testLoader=Loader())
