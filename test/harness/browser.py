# SPDX-License-Identifier: Apache-2.0
"""Drives one tab of headless Chromium through the DevTools protocol.

With --remote-debugging-pipe, Chromium reads commands from descriptor 3 and writes responses and events to descriptor 4,
as JSON messages that each end with a NUL byte. It exits when the pipe closes, so a killed test leaves no browser behind.
"""

import base64
import contextlib
import json
import os
import select
import signal
import subprocess
import tempfile
import time

SECONDS_MAX = 120
KEY_CODES = {"Tab": 9, "Enter": 13, "Escape": 27, "ArrowLeft": 37, "ArrowUp": 38, "ArrowRight": 39, "ArrowDown": 40}
CONTROL = 2
# The sandbox does not work as root. The browser only visits the test's own cluster.
FLAGS = [
    "--headless",
    "--remote-debugging-pipe",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--no-first-run",
    "--no-proxy-server",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-extensions",
    "--hide-scrollbars",
    "--disable-lcd-text",
    "--font-render-hinting=none",
]


class BrowserError(Exception):
    """The browser failed, or a page did not reach the expected state."""


class Browser:
    """`problems` collects the page's uncaught exceptions and policy violations. `requests` collects its URLs."""

    def __init__(self, width=1440, height=900):
        self.profile = tempfile.TemporaryDirectory(prefix="pyralog-browser-", ignore_cleanup_errors=True)
        self.process = subprocess.Popen(
            ["sh", "-c", 'exec chromium "$@" 3<&0 4>&1 </dev/null >&2', "sh", *FLAGS, f"--user-data-dir={self.profile.name}"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
            env={**os.environ, "TZ": "UTC", "HOME": self.profile.name},
        )
        self.received, self.last_id, self.session = b"", 0, {}
        self.problems, self.requests = [], []
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self.session = self.call("Target.attachToTarget", targetId=target, flatten=True)
        for domain in ("Page", "Runtime", "Log", "Network"):
            self.call(f"{domain}.enable")
        self.call("Emulation.setFocusEmulationEnabled", enabled=True)
        self.resize(width, height)

    def close(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.communicate()
        self.profile.cleanup()

    def receive(self):
        while b"\0" not in self.received:
            is_ready = select.select([self.process.stdout], [], [], SECONDS_MAX)[0]
            data = os.read(self.process.stdout.fileno(), 1 << 20) if is_ready else b""
            if not data:
                raise BrowserError("Chromium is not installed, has exited or does not respond")
            self.received += data
        message, self.received = self.received.split(b"\0", 1)
        return json.loads(message)

    def call(self, method, **parameters):
        """Send a command and return its result."""
        self.last_id += 1
        command = {"id": self.last_id, "method": method, "params": parameters, **self.session}
        self.process.stdin.write(json.dumps(command).encode() + b"\0")
        self.process.stdin.flush()
        while (message := self.receive()).get("id") != self.last_id:
            self.on_event(message.get("method"), message.get("params"))
        if "error" in message:
            raise BrowserError(f"{method}: {message['error']}")
        return message["result"]

    def on_event(self, name, details):
        if name == "Runtime.exceptionThrown":
            self.problems.append(details["exceptionDetails"].get("exception", {}).get("description", str(details)))
        elif name == "Log.entryAdded" and details["entry"]["level"] == "error" and details["entry"]["source"] != "network":
            self.problems.append(details["entry"]["text"])
        elif name == "Network.requestWillBeSent":
            self.requests.append(details["request"]["url"])

    def evaluate(self, expression):
        """Return the value of a JavaScript expression, after awaiting it."""
        response = self.call("Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True)
        if "exceptionDetails" in response:
            raise BrowserError(f"{expression}: {response['result'].get('description')}")
        return response["result"].get("value")

    def wait(self, what, condition):
        """Poll @condition until it returns a true value, and return that."""
        end = time.monotonic() + SECONDS_MAX
        while not (found := condition()):
            if time.monotonic() > end or self.problems:
                raise BrowserError(f"waiting for {what}: {self.problems}\n{self.texts('body')[0][:2000]}")
            time.sleep(0.05)
        return found

    def texts(self, selector):
        """Return the visible text of each element that matches @selector."""
        return self.evaluate(f"[...document.querySelectorAll({json.dumps(selector)})].map((e) => e.innerText)")

    def wait_text(self, selector, text=""):
        """Wait until an element that matches @selector contains @text."""
        self.wait(f"'{text}' in {selector}", lambda: any(text in found for found in self.texts(selector)))

    def open(self, url):
        """Load @url from scratch."""
        self.call("Page.navigate", url="about:blank")
        self.call("Page.navigate", url=url)
        self.wait(url, lambda: self.evaluate("location.host !== '' && document.readyState === 'complete'"))

    def click(self, selector, text=""):
        """Click with the mouse on the first enabled, visible element that matches @selector and contains @text."""
        x, y = self.wait(
            f"'{text}' in {selector}",
            lambda: self.evaluate(f"""(() => {{
            const element = [...document.querySelectorAll({json.dumps(selector)})]
                .find((e) => e.checkVisibility() && !e.disabled && e.textContent.includes({json.dumps(text)}));
            element?.scrollIntoView({{block: "nearest"}});
            const box = element?.getBoundingClientRect();
            return box && [box.x + box.width / 2, box.y + box.height / 2];
        }})()"""),
        )
        for kind in ("mousePressed", "mouseReleased"):
            self.call("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=1)

    def press(self, *keys, modifiers=0):
        """Press each key, which is a character or a name in KEY_CODES."""
        for key in keys:
            text = "\r" if key == "Enter" else key if len(key) == 1 and not modifiers else ""
            for kind in ("keyDown", "keyUp"):
                self.call(
                    "Input.dispatchKeyEvent",
                    type=kind,
                    key=key,
                    modifiers=modifiers,
                    text=text if kind == "keyDown" else "",
                    windowsVirtualKeyCode=KEY_CODES.get(key, 0),
                )

    def fill(self, scope, **values):
        """Set the controls inside the element @scope, by name."""
        for name, value in values.items():
            self.wait_text(f"{scope} [name='{name}']")
            self.evaluate(f"""Object.assign(document.querySelector("{scope} [name='{name}']"), {{value: {json.dumps(value)}}})
                .dispatchEvent(new Event("change", {{bubbles: true}}))""")

    def resize(self, width, height):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)

    def prefer(self, scheme):
        """Set the system's color scheme to "light" or "dark"."""
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def screenshot(self):
        """Return the viewport as a PNG image."""
        return base64.b64decode(self.call("Page.captureScreenshot", format="png")["data"])
