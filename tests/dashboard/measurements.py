"""Figures of the dashboard. The page takes the times itself, up to the painted frame; Chromium has no GPU here."""

import json
import random
import re
import statistics
from pathlib import Path

from harness import DashboardTest

RUNS = 5
# Milliseconds from the start of the navigation until an element with a matching text has been painted.
SHOWN = """async ([selector, pattern, timeout]) => {
    const end = performance.now() + timeout;
    do {
        await new Promise(requestAnimationFrame);
        if (performance.now() > end) throw new Error(`no ${selector} with ${pattern}`);
    } while (![...document.querySelectorAll(selector)].some((one) => new RegExp(pattern).test(one.textContent)));
    await new Promise((resolve) => setTimeout(resolve));
    return performance.now();
}"""
# Intervals of frames, with the STEP done to the element in each.
FRAMES = """async (element) => {
    const times = [];
    for (let frame = 0; frame <= 180; frame++) {
        times.push(await new Promise(requestAnimationFrame));
        STEP;
    }
    return times.slice(1).map((time, index) => time - times[index]);
}"""
SCROLL = "element.scrollTop = (element.scrollTop + 200) % (element.scrollHeight - element.clientHeight)"
PAN = "element.dispatchEvent(new KeyboardEvent('keydown', {key: frame % 10 < 5 ? 'ArrowLeft' : 'ArrowRight'}))"
ZOOM = """element.dispatchEvent(
    new WheelEvent('wheel', {deltaY: frame % 60 < 30 ? -20 : 20, clientX: 800, clientY: 500}))"""
# Every figure of the overview is known.
OVERVIEW = (".stats", "^(?!.*(asking|counting)).*Masters working.*Pods")


def report(name, text):
    print(f"{name:<58} {text}", flush=True)


def largest_graph():
    """A mock of the gateway's message at the limits of src/map/graph.rs, because fake nodes have no traffic."""
    ids, pick = [f"pod/team-0/app-{number}" for number in range(210)], random.Random(1).randrange
    pairs = {(number // 3, number) for number in range(1, 150)}
    while len(pairs) < 300:
        pairs.add((pick(150), pick(150)))
    traffic = {"open": 1, "connectionsPerSecond": 5, "sentBytesPerSecond": 900, "receivedBytesPerSecond": 9000}
    links = [{"id": f"{ids[a]}>{ids[b]}>Allowed", "source": ids[a], "destination": ids[b], "verdict": "Allowed",
              "traffic": traffic, "ports": [], "policies": []} for a, b in sorted(pairs)]
    vertices = [{"id": one, "health": "ready", "members": 1, "ready": 1} for one in ids]
    return {"vertices": vertices, "links": links, "starting": False, "problems": [], "limitedTo": []}


class Measurements(DashboardTest):
    def begin(self):
        """A new gateway, and a blank page with an empty cache."""
        self.doCleanups()
        self.gateway = self.start_gateway()
        self.devtools = self.new_page(self.gateway.origin).context.new_cdp_session(self.page)
        self.devtools.send("Performance.enable")

    def visit(self, path):
        self.page.goto(f"{path}#token={self.gateway.token}", wait_until="commit")

    def shown(self, selector, pattern=""):
        return self.page.evaluate(SHOWN, [selector, pattern, self.options.timeout * 1000])

    def time(self, name, selector, pattern="", action=None):
        """Reports the time from the action, or else from the navigation."""
        start = 0
        if action:
            start = self.page.evaluate("performance.now()")
            action()
        report(name, f"{self.shown(selector, pattern) - start:.0f} ms")

    def frames(self, name, selector, step):
        times = sorted(self.page.locator(selector).evaluate(FRAMES.replace("STEP", step)))
        median, p95 = statistics.median(times), times[len(times) * 95 // 100]
        report(name, f"frames: median {median:.0f} ms, p95 {p95:.0f} ms, worst {times[-1]:.0f} ms")

    def metrics(self):
        return {one["name"]: one["value"] for one in self.devtools.send("Performance.getMetrics")["metrics"]}

    def memory(self, view):
        self.screenshot(f"bench-{view}")
        self.devtools.send("HeapProfiler.collectGarbage")
        status = Path(f"/proc/{self.gateway.process.pid}/status").read_text()
        heap, peak = self.metrics()["JSHeapUsedSize"], int(re.search(r"VmHWM:\s*(\d+)", status)[1]) * 1024
        report(f"{view}: memory", f"JavaScript heap {heap / 1e6:.0f} MB, gateway at most {peak / 1e6:.0f} MB")

    def cold_overview(self):
        """Returns the time, and the bytes of all responses with their headers and of WebSocket messages."""
        self.begin()
        sizes = []
        self.devtools.on("Network.loadingFinished", lambda event: sizes.append(event["encodedDataLength"]))
        self.devtools.on("Network.webSocketFrameReceived",
                         lambda event: sizes.append(len(event["response"]["payloadData"].encode())))
        self.devtools.send("Network.enable")
        self.visit("/")
        time = self.shown(*OVERVIEW)
        self.page.wait_for_load_state("networkidle")
        return time, sum(sizes)

    def first_view(self):
        times, sizes = zip(*(self.cold_overview() for _ in range(RUNS)), strict=True)
        report("first view: login and overview, cold cache",
               f"median {statistics.median(times):.0f} ms, worst {max(times):.0f} ms, n={RUNS}, goal 1 s")
        report("first view: transferred", f"{max(sizes) / 1000:.0f} KB, goal 200 KB")

    def scale(self):
        pods = 1 + self.api.request("GET", "/api/v1/pods?limit=1")["metadata"]["remainingItemCount"]
        self.pod_list(pods)
        self.begin()
        self.visit("/")
        self.time("overview: masters", ".stats", "as seen by")
        self.time("overview: everything counted", *OVERVIEW)
        self.memory("overview")
        self.map()
        self.largest_map()
        self.assertEqual(self.faults, [])

    def search(self, text):
        return lambda: self.page.get_by_role("main").get_by_role("searchbox").fill(text)

    def pod_list(self, pods):
        self.begin()
        self.visit("/resources/pods")
        self.time("list: first rows", ".list-row")
        self.time(f"list: all {pods:,} Pods", ".list-count[aria-busy=false]", f"^{pods:,}$")
        self.frames("list: scrolling", ".list-grid", SCROLL)
        self.time("list: search", ".list-count", "^50 of", self.search("app-0-"))
        self.memory("list")

    def map(self):
        self.begin()
        self.visit("/map")
        self.time("map: first workloads", ".map-vertex")
        self.time("map: all Pods, and 4 s of listening", ".map-viewport[aria-busy=false]")
        self.time("map: change to Pods", ".map-vertex[data-id^=pod]",
                  action=self.page.get_by_role("main").get_by_role("button", name="Pods", exact=True).click)
        self.frames("map: panning", ".map-viewport", PAN)
        self.time("map: search, with 200 ms for further keys", ".map-match", action=self.search("app-0-"))
        before = self.metrics()
        self.page.wait_for_timeout(6000)
        after = self.metrics()
        share = (after["ProcessTime"] - before["ProcessTime"]) / (after["Timestamp"] - before["Timestamp"])
        report("map: left open", f"page {share * 100:.1f} % of a core")
        self.memory("map")

    def largest_map(self):
        def answer(socket, request):
            if request.get("topic") == "map":
                socket.send(json.dumps({"id": request["id"], "data": largest_graph()}))

        self.begin()
        self.page.route_web_socket("**/gateway/stream",
                                   lambda socket: socket.on_message(lambda text: answer(socket, json.loads(text))))
        self.visit("/map?level=pod")
        self.time("largest map (mock: 210 boxes, 300 arrows): drawn", ".map-link")
        self.frames("largest map: panning", ".map-viewport", PAN)
        self.frames("largest map: zooming", ".map-viewport", ZOOM)
        self.screenshot("bench-largest")
