"""`python3 -m unittest`, which also prints how long each test took."""

import sys
import time
import unittest


class TimedResult(unittest.TextTestResult):
    def startTest(self, test):
        self.began = time.monotonic()
        super().startTest(test)

    def stopTest(self, test):
        super().stopTest(test)
        print(f"took {time.monotonic() - self.began:.1f} s: {test.id()}", file=sys.stderr)


class TimedRunner(unittest.TextTestRunner):
    resultclass = TimedResult


if __name__ == "__main__":
    unittest.main(module=None, testRunner=TimedRunner)
