"""`python3 -m unittest`, which also prints how long each test took, and skips those in MEROS_TEST_LEFT_OUT."""

import os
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


class Loader(unittest.TestLoader):
    def loadTestsFromTestCase(self, case):
        names = os.environ.get("MEROS_TEST_LEFT_OUT", "").split()
        if case.__module__ in names or f"{case.__module__}.{case.__name__}" in names:
            case = unittest.skip("left out on a slow machine")(type(case.__name__, (case,), {"__module__": case.__module__}))
        return super().loadTestsFromTestCase(case)


if __name__ == "__main__":
    unittest.main(module=None, testRunner=TimedRunner, testLoader=Loader())
