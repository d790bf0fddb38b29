// The browser's part of bench/console.py.
import { readFileSync, readdirSync } from "node:fs";
import { nodes, open, press, sees, withPage } from "./browser.js";

const ROUNDS = 3;
const COST_SECONDS = 6;

const median = (values) => values.sort((a, b) => a - b)[values.length >> 1];
const show = (what, value, unit) => console.log(`  ${what.padEnd(58)} ${value.toFixed(2).padStart(8)} ${unit}`);

async function millisOf(work) {
  const began = performance.now();
  await work();
  return performance.now() - began;
}

/** In percent of a core, of the node that serves the page. */
async function load() {
  const folder = `/proc/${nodes[0].pid}/task`;
  const nanos = () =>
    readdirSync(folder).reduce((sum, id) => sum + parseInt(readFileSync(`${folder}/${id}/schedstat`, "utf8")), 0);
  const before = nanos();
  await new Promise((resolve) => setTimeout(resolve, COST_SECONDS * 1000));
  return (nanos() - before) / 1e7 / COST_SECONDS;
}

/** Shows how long the work takes, and the longest time for which the page could not react. 0 is below 50 ms. */
async function showAnswer(page, what, work) {
  await page.evaluate(() => {
    window.longest = 0;
    window.tasks ??= new window.PerformanceObserver((list) => {
      window.longest = Math.max(window.longest, ...list.getEntries().map((task) => task.duration));
    });
    window.tasks.observe({ type: "longtask" });
  });
  const seconds = (await millisOf(work)) / 1000;
  show(what, seconds, `s; the longest task has ${await page.evaluate(() => window.longest)} ms`);
}

async function cluster(page) {
  const views = [];
  for (let round = 0; round < 5; round++) {
    await page.goto("about:blank");
    views.push(await millisOf(() => open(page, "overview").then(() => sees(page, "The cluster is well"))));
  }
  show("the first view", median(views) / 1000, "s");
  const sizes = await page.evaluate(() =>
    performance.getEntries().map((each) => (each.name.includes("/console/") && each.encodedBodySize) || 0),
  );
  show("the files, compressed", sizes.reduce((sum, each) => sum + each) / 1000, "KB");
  await showAnswer(page, "the view of the shards, and its last page", async () => {
    await open(page, "shards");
    await press(page.getByRole("region", { name: "Shards" }), "Last page");
    await sees(page, "slots 16383");
  });
  const costs = { overview: [], shards: [] };
  for (let round = 0; round < ROUNDS; round++) {
    await page.goto("about:blank");
    const idle = await load();
    for (const [view, each] of Object.entries(costs)) each.push((await open(page, view).then(load)) - idle);
  }
  for (const [view, each] of Object.entries(costs))
    show(`the cost of the open view ${view}`, median(each), "% of a core");
}

async function keys(page) {
  page.setDefaultTimeout(900_000);
  await open(page, "findings");
  await showAnswer(page, "the first keys of the tree", () =>
    open(page, "keys").then(() => page.getByRole("treeitem").first().waitFor()),
  );
  await showAnswer(page, "the last page of the large value, during the scan", async () => {
    await open(page, "keys?key=large");
    await press(page, "Last page");
    await sees(page, "00fffff0");
  });
  await showAnswer(page, "the first fields of the hash, during the scan", () =>
    open(page, "keys?key=hash").then(() => page.locator("tbody tr").first().waitFor()),
  );
  show("the cost of the scan", await load(), "% of a core");
  await showAnswer(page, "the rest of the scan", () => sees(page, "and that is all"));
  await showAnswer(page, "a search for one field", async () => {
    await page.getByLabel("Search fields").fill("f765432");
    await page.keyboard.press("Enter");
    await sees(page.locator("tbody"), "f765432");
  });
  await showAnswer(page, "a search through all keys", async () => {
    await open(page, "keys?search=arge");
    await sees(page, "1 key, and that is all");
  });
}

await withPage({ cluster, keys }[process.argv[2]]);
