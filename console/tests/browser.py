"""Drives the console in headless Chromium, as a user would."""

import atexit
import contextlib
import functools
import os
import re
import shutil
import unittest
from urllib.parse import quote, urlencode

from selenium import webdriver
from selenium.common import exceptions
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.action_chains import ActionChains

from cluster import Cluster, until

WIDE, NARROW = (1280, 800), (390, 800)

FLAGS = ["--headless", "--disable-gpu", "--disable-dev-shm-usage", "--no-proxy-server"]

# The page may replace an element between finding and using it.
RACES = (
    exceptions.StaleElementReferenceException,
    exceptions.ElementClickInterceptedException,
    exceptions.ElementNotInteractableException,
)

FIND_CONTROL = """
    const [text, within] = arguments;
    const top = [...document.querySelectorAll("dialog")].at(-1) ?? document;
    return [...top.querySelectorAll(`${within} :is(a[href], button:enabled, summary)`)].find(
        (it) => (it.ariaLabel ?? it.textContent) === text && it.checkVisibility());
"""


class Browser:
    """A context manager. Its methods wait for what they need."""

    def __enter__(self):
        options = webdriver.ChromeOptions()
        # Chromium's sandbox does not run as root.
        for flag in FLAGS + (["--no-sandbox"] if os.geteuid() == 0 else []):
            options.add_argument(flag)
        options.accept_insecure_certs = True
        options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
        service = Service(shutil.which("chromedriver"))
        self.driver = webdriver.Chrome(service=service, options=options)
        self.resize(WIDE)
        return self

    def __exit__(self, *_):
        self.driver.quit()

    def resize(self, size):
        metrics = {"width": size[0], "height": size[1], "deviceScaleFactor": 1, "mobile": False}
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)

    def prefer(self, scheme):
        features = [{"name": "prefers-color-scheme", "value": scheme}]
        self.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": features})

    def visit(self, base, view, collection="", **parameters):
        path = f"{view}/{quote(collection, safe='')}" if collection else view
        self.driver.get(f"{base}/console/#/{path}?{urlencode(parameters, quote_via=quote)}")

    def run(self, script, *arguments):
        return self.driver.execute_script(script, *arguments)

    def texts(self, selector):
        """Returns the text of each visible match, without waiting."""
        script = """return [...document.querySelectorAll(arguments[0])]
            .filter((it) => it.checkVisibility()).map((it) => it.innerText)"""
        return self.run(script, selector)

    def wait(self, what, condition):
        return until(lambda: f"{what}; the page shows:\n{self.texts('body')[0][:3000]}", condition)

    def see(self, selector, text=""):
        """Waits for a visible match that contains a string, or a match of a pattern."""
        pattern = re.compile(re.escape(text)) if isinstance(text, str) else text
        self.wait(f"{text!r} in {selector}", lambda: any(map(pattern.search, self.texts(selector))))

    def see_all(self, selector, texts):
        self.wait(f"{selector} to be {texts}", lambda: self.texts(selector) == texts)

    def gone(self, selector):
        self.see_all(selector, [])

    def find(self, selector):
        script = "return [...document.querySelectorAll(arguments[0])].at(-1)"
        return self.wait(selector, lambda: self.run(script, selector))

    def click(self, text, within=""):
        """Clicks the link or button with this text, in the topmost dialog if there is one."""

        def attempt():
            with contextlib.suppress(*RACES):
                if control := self.run(FIND_CONTROL, text, within):
                    control.click()
                    return True

        self.wait(f"a control {text!r}", attempt)

    def fill(self, name, text):
        field = self.find(f"[name={name}]")
        field.clear()
        field.send_keys(text)

    def choose(self, name, value):
        self.find(f"[name={name}] [value={value}]").click()

    def press(self, *keys):
        ActionChains(self.driver).send_keys(*keys).perform()

    def focused(self):
        return self.run(
            "return document.activeElement.ariaLabel ?? document.activeElement.innerText"
        )

    def fact(self, within, name):
        """Returns the value under a label."""

        def value():
            pairs = (text.split("\n", 1) for text in self.texts(f"{within} .facts > div"))
            return dict(pairs).get(name)

        return self.wait(f"{name} in {within}", value)


@functools.cache
def shared_browser():
    browser = Browser().__enter__()
    atexit.register(browser.__exit__)
    return browser


class ConsoleTest(unittest.TestCase):
    """Gives each class its own cluster, and fails a test that leaves errors in the log."""

    CLUSTER = (3,)

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(*cls.CLUSTER))
        cls.page = shared_browser()

    def setUp(self):
        self.expected = []
        # A busy machine can cause an election at any time, and the console then reads again.
        self.expect_failed_requests(503)
        self.addCleanup(self.page.resize, WIDE)

    def expect_failed_requests(self, *kinds):
        """Chromium logs every error status, even if the page handles it."""
        self.expected += [f"status of {it} " if isinstance(it, int) else it for it in kinds]

    def tearDown(self):
        self.page.run("if (origin !== 'null') [sessionStorage.clear(), localStorage.clear()]")
        self.page.driver.get("about:blank")
        unexpected = [
            entry["message"]
            for entry in self.page.driver.get_log("browser")
            if entry["level"] in ("WARNING", "SEVERE")
            if entry["source"] != "network"
            or all(it not in entry["message"] for it in self.expected)
        ]
        self.assertEqual(unexpected, [])

    def visit(self, view, collection="", **parameters):
        self.page.visit(self.cluster.url(), view, collection, **parameters)
