// The command line, collections, quotas, settings and users. With SCREENSHOTS=DIR, each step leaves a picture there.
import assert from "node:assert/strict";
import { ask, confirm, logIn, open, press, redis, sees, withPage } from "./browser.js";

const region = (page, name) => page.getByRole("region", { name, exact: true });
const row = (within, hasText) => within.getByRole("row").filter({ hasText });

async function fill(page, texts, verb = "Save") {
  for (const [label, text] of Object.entries(texts))
    await page.getByRole("dialog").getByLabel(label, { exact: true }).fill(text);
  await confirm(page, verb);
}

async function type(page, line, answer) {
  await page.getByRole("searchbox", { name: "Command" }).fill(line);
  await page.keyboard.press("Enter");
  await sees(page.getByRole("log"), answer);
}

async function runsCommands(page) {
  await open(page, "command");
  await type(page, String.raw`rpush words "<i>a b" 'à' "\x00\n" ""`, "(integer) 4");
  await type(page, "lrange words 0 -1", String.raw`1) "<i>a b" 2) "à" 3) "\x00\x0a" 4) ""`);
  await type(page, "incrby large 9007199254740993", "(integer) 9007199254740993");
  await type(page, 'set a "b', "A quote is not closed");
  const line = page.getByRole("searchbox", { name: "Command" });
  await page.keyboard.press("ArrowUp");
  assert.equal(await line.inputValue(), 'set a "b');
  await line.fill("zad");
  await sees(page.getByRole("status"), "score member");
  await page.keyboard.press("Tab");
  assert.equal(await line.inputValue(), "ZADD ");
}

async function editsCollections(page) {
  redis("rpush", "list", "twice", "once", "twice", "last");
  await open(page, "keys?key=list");
  await press(row(page, "twice").nth(1), "Delete…");
  await confirm(page, "Delete");
  await row(page, "twice").nth(1).waitFor({ state: "detached" });
  await press(row(page, "once"), "Edit…");
  await fill(page, { Value: "changed" });
  assert.equal(redis("lrange", "list", "0", "-1"), "twice\nchanged\nlast");
  await press(row(page, "changed"), "Edit…");
  redis("lpop", "list");
  await press(page.getByRole("dialog"), "Save");
  await sees(page, "Somebody has changed the key");
  await page.keyboard.press("Escape");
  assert.equal(redis("lrange", "list", "0", "-1"), "changed\nlast");

  redis("sadd", "set", "old");
  await open(page, "keys?key=set");
  await row(page, "old").waitFor();
  await press(page, "Add…");
  await fill(page, { Member: "new" });
  await row(page, "new").waitFor();
  await press(row(page, "old"), "Delete…");
  await confirm(page, "Delete");
  assert.equal(redis("smembers", "set"), "new");

  redis("zadd", "scores", "1", "ann", "2", "bob");
  await open(page, "keys?key=scores");
  await press(row(page, "ann"), "Edit…");
  await fill(page, { Score: "2.5" });
  await row(page, "2.5").waitFor();
  assert.equal(redis("zrange", "scores", "0", "-1"), "bob\nann");
}

async function showsTheGroupsOfAStream(page) {
  for (let id = 1; id <= 5; id++) redis("xadd", "jobs", `${id}-0`, "task", "mail");
  redis("xgroup", "create", "jobs", "workers", "0");
  redis("xreadgroup", "group", "workers", "<i>ann", "count", "2", "streams", "jobs", ">");
  await open(page, "keys?key=jobs");
  assert.match(await row(page, "workers").innerText(), /2-0\s+3\s+2/);
  await press(page, "Show 1 consumer");
  await sees(row(region(page, "Consumer groups"), "1-0"), "<i>ann");
}

async function showsUsage(page) {
  redis("rpush", "list", "e".repeat(50_000));
  await open(page, "usage");
  await press(page, "New quota…");
  await fill(page, { Bytes: "1 MiB", Keys: "10,000" });
  await sees(region(page, "Quotas"), "refuses growth");
  const [quota] = JSON.parse(await ask("GET", "/cluster/quotas")).quotas;
  assert.deepEqual([quota.bytes_max, quota.keys_max, quota.rate_max], [1 << 20, 10_000, 0]);
  await press(page, "Scan");
  await sees(page, "Among all 3,007 keys");
  await sees(region(page, "Largest keys").getByRole("row").nth(1), "<b>large");
  await sees(region(page, "Largest keys").getByRole("row").nth(2), "list");
  redis("-r", "2000", "get", "k:7");
  await sees(region(page, "Busiest keys"), "k:7");
}

async function changesASetting(page) {
  await open(page, "settings");
  await press(row(page, "slowlog-max-len"), "Set…");
  await page.getByRole("dialog").getByLabel("For", { exact: true }).selectOption("n1");
  await fill(page, { Value: "17" }, "Set");
  await sees(row(page, "slowlog-max-len"), "differs");
  assert.equal(redis("config", "get", "slowlog-max-len"), "slowlog-max-len\n17");
}

async function changesUsers(page) {
  await open(page, "access");
  await press(page, "New user…");
  await fill(page, { Name: "clerk", Rules: "~k:* +get", "New password": "a secret" });
  await press(row(region(page, "Users"), "clerk"), "Test…");
  await fill(page, { Command: "del k:1" }, "Test");
  await sees(page, "clerk may not run del k:1");
  await sees(region(page, "Audit"), "ACL SETUSER");
}

async function commandsHaveTheUsersRights(page) {
  await press(page, "Log in");
  await logIn(page, "clerk", "a secret");
  await open(page, "command");
  await type(page, "get k:3", '"vvv"');
  await type(page, "del k:3", "You may not do this");
}

await withPage(async (page) => {
  for (const step of [
    runsCommands,
    editsCollections,
    showsTheGroupsOfAStream,
    showsUsage,
    changesASetting,
    changesUsers,
    commandsHaveTheUsersRights,
  ]) {
    await step(page);
    if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${step.name}.png` });
    console.log(`   ${step.name}`);
  }
});
