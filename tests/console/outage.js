// The leader dies, then the quorum, then the node that serves the page. The leader is the last of `nodes`.
import assert from "node:assert/strict";
import { nodes, open, sees, withPage } from "./browser.js";

const [own, other, leader] = nodes;

await withPage(async (page) => {
  await open(page, "overview");
  await sees(page, "The cluster is well");
  const killed = performance.now();
  process.kill(leader.pid, "SIGKILL");
  await sees(page.getByRole("article", { name: leader.name }), "no answer");
  const seconds = (performance.now() - killed) / 1000;
  assert(seconds < 5, `the page took ${seconds} s`);
  await sees(page, `serves all keys without ${leader.name}`);

  process.kill(other.pid, "SIGSTOP");
  await page.reload();
  await sees(page, "the quorum is lost");
  await sees(page, `fluxctl --endpoints 127.0.0.1:${own.http} recover --keep ${own.name}`);
  await open(page, "keys");
  await sees(page.getByRole("alert"), "the quorum is lost");

  process.kill(own.pid, "SIGKILL");
  await sees(page, "The node that serves this page does not answer");
  await page.getByRole("link", { name: other.name }).waitFor();
});
