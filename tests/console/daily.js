// An operator's day with three nodes that have users.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { ask, confirm, logIn, open, password, press, redis, sees, withPage } from "./browser.js";

const cluster = async () => JSON.parse(await ask("GET", "/cluster"));

async function refused(page, verb, why) {
  await press(page.getByRole("dialog"), verb);
  await sees(page.getByRole("dialog"), why);
  await page.keyboard.press("Escape");
  await page.getByRole("dialog").waitFor({ state: "detached" });
}

async function logsIn(page) {
  await open(page, "overview");
  await logIn(page, "default", "wrong");
  await sees(page, "The user or the password is wrong");
  await logIn(page, "default", password);
  await sees(page, "The cluster is well, and survives the loss of any one zone.");
  await sees(page, "east / z2");
}

async function editsAKeyAndPutsItBack(page) {
  await ask("PUT", "/kv/user:1?ttl=3600000", '{"name":"Ada","id":12345678901234567890}');
  await open(page, "changes");
  await sees(page, "This keyspace keeps no changes");
  await open(page, "keys?key=user:1&tab=history");
  await sees(page.getByRole("region", { name: "Key" }), "This keyspace keeps no changes");
  assert.equal((await cluster()).keyspaces[0].feed, undefined, "no page turns a feed on");
  await press(page, "Turn on the feed…");
  await sees(page, "fluxctl keyspace feed --old-values default on");
  await confirm(page, "Turn on");
  await sees(page, "The feed has no change of this key");

  await page.getByRole("link", { name: "Value" }).click();
  await sees(page, "12345678901234567890");
  await press(page, "Edit…");
  await page.getByRole("textbox", { name: "Value" }).fill('{"name":"Grace","id":12345678901234567890}');
  await confirm(page, "Save");
  await sees(page, "Grace");
  await page.getByRole("link", { name: "History" }).click();
  assert.match(await page.locator(".removed").first().innerText(), /"name": "Ada"/);
  await press(page, "Put back…");
  await confirm(page, "Put back");
  assert.equal(await ask("GET", "/kv/user:1"), '{"name":"Ada","id":12345678901234567890}');
  assert(Number(redis("ttl", "user:1")) > 3000, "the key keeps its expiry");
  await sees(page, "2 changes in the feed");

  await press(page, "Edit…");
  await ask("PUT", "/kv/user:1", "theirs");
  await refused(page, "Save", "Somebody has changed the key");
  assert.equal(await ask("GET", "/kv/user:1"), "theirs");

  await press(page, "Reload");
  await sees(page, "never expires");
  await press(page, "Expiry…");
  await page.getByLabel("Expires in").fill("1h30m");
  await confirm(page, "Save");
  assert(Math.abs(Number(redis("ttl", "user:1")) - 5400) < 200);
}

async function changesOnlyWhatItNames(page) {
  const dialog = page.getByRole("dialog");
  await ask("PUT", "/kv/same", "in default");
  await open(page, "keys?keyspace=other");
  for (const isNew of [true, false]) {
    await press(page, "New key…");
    await dialog.getByLabel("Key").fill("same");
    await dialog.getByRole("textbox", { name: "Value" }).fill(`new: ${isNew}`);
    if (isNew) await confirm(page, "Save");
    else await refused(page, "Save", "The key exists already");
  }
  await sees(page, "new: true");
  await ask("PUT", "/kv/same?keyspace=other", "theirs");
  await press(page, "Delete…");
  await refused(page, "Delete", "Somebody has changed the key");
  await press(page, "Reload");
  await sees(page, "theirs");
  await press(page, "Delete…");
  await confirm(page, "Delete");
  assert.deepEqual([await ask("GET", "/kv/same?keyspace=other"), await ask("GET", "/kv/same")], [null, "in default"]);

  const long = "line\n".repeat(60_000);
  await ask("PUT", "/kv/long", long);
  await open(page, "keys?key=long&tab=history");
  await sees(page, "1 change in the feed");
  await press(page, "Edit…");
  assert.equal(await dialog.getByRole("textbox").count(), 0, "the page has only a part of the value");
  await dialog.locator("input").setInputFiles({ name: "f", mimeType: "text/plain", buffer: Buffer.from("short") });
  await confirm(page, "Save");
  await sees(page, "2 changes in the feed");
  await press(page, "Put back…");
  await confirm(page, "Put back");
  assert((await ask("GET", "/kv/long")) === long, "the whole value comes back");
}

async function tailsChanges(page) {
  await open(page, "changes?prefix=order:");
  await sees(page, "Waiting for the next change");
  redis("mset", "other", "x", "order:7", "<b>paid</b>");
  await sees(page, "<b>paid</b>");
  assert.equal(await page.locator("tbody tr").count(), 1);
  redis("eval", "for i = 1, 700 do redis.call('set', KEYS[1] .. i, i) end", "1", "order:{flood}");
  await sees(page, "Changes come too fast");
}

async function searchesAnIndex(page) {
  await open(page, "search");
  await sees(page, "This keyspace has no index");
  redis("eval", "for i = 1, 60 do redis.call('hset', 'pet:' .. i, 'age', i, 'name', '<b>Rex</b>') end", "0");
  redis("ft.create", "pets & more", "prefix", "1", "pet:", "schema", "age", "numeric");
  await page.reload();
  await sees(page, "60 keys in all");
  await page.getByRole("link", { name: "Next page" }).click();
  await sees(page, "First page");
  await page.getByLabel("Query").fill("@age:[7 x]");
  await press(page, "Search");
  await sees(page, "offset 8: expected a number");
  await page.getByLabel("Query").fill("@age:[9 10]");
  await page.getByLabel("Order").selectOption("age");
  await press(page, "Search");
  await sees(page, "2 keys in all");
  assert.match(await page.locator("tbody").innerText(), /^pet:9\s+age=9, name=<b>Rex<\/b>\s+pet:10/);
  redis("ft.dropindex", "pets & more", "dd");
}

async function showsAnyBytesAsText(page) {
  const markup = "<img src=x onerror=alert(1)>";
  const keys = [
    encodeURIComponent(markup),
    "%00%1b%ff%c3",
    "%e2%80%aeexe",
    "..",
    "k".repeat(65_536),
    "%c3%a4%20%2b%25",
  ];
  const shown = [markup, "\\x00\\x1b\\xff\\xc3", "\\xe2\\x80\\xaeexe", "..", "65,416 more bytes", "ä +%"];
  const value = Buffer.from("<script>\r\n\xff\\x41", "latin1");
  for (const key of keys) await ask("POST", "/long", Buffer.concat([Buffer.from(`PUT /kv/${key}\n`), value]));
  await open(page, "keys");
  for (const [i, key] of keys.entries()) {
    await page.getByRole("treeitem").filter({ hasText: shown[i] }).first().click();
    await page.waitForURL((url) =>
      url.hash.endsWith(`key=${key.replace(/%../g, (each) => each.toLowerCase()).replace("(1)", "%281%29")}`),
    );
    await sees(page.getByRole("region", { name: "Key" }).locator("h2"), shown[i].replace("65,416", "65,136"));
    await press(page, "Edit…");
    await confirm(page, "Save");
    const [saved] = await Promise.all([page.waitForEvent("download"), press(page, "Download")]);
    assert.deepEqual(readFileSync(await saved.path()), value, "an edit without a change keeps every byte");
  }
  assert.equal(await page.locator("main img, main script").count(), 0);
}

async function pagesThroughLargeThings(page) {
  await ask("PUT", "/kv/large", `${"a".repeat((16 << 20) - 3)}END`);
  await open(page, "keys?key=large");
  await press(page, "Last page");
  await sees(page.getByLabel("Value"), /aEND$/);

  redis("eval", "for i = 1, 3000 do redis.call('hset', KEYS[1], 'f' .. i, i) end", "1", "hash");
  await open(page, "keys?key=hash");
  await sees(page, "3,000 fields");
  await page.getByLabel("Search fields").fill("f2999");
  await page.keyboard.press("Enter");
  await sees(page.locator("tbody tr").first(), "f2999");
  await press(page, "Edit…");
  await page.getByRole("textbox", { name: "Value" }).fill("new");
  await confirm(page, "Save");
  assert.equal(redis("hget", "hash", "f2999"), "new");
  await sees(page.locator("tbody"), "new");
  await press(page.locator("tbody"), "Delete…");
  await confirm(page, "Delete");
  assert.equal(redis("hlen", "hash"), "2999");

  for (const [key, add, onSecondPage] of [
    ["list", "'rpush', KEYS[1], 'e' .. i", "e60"],
    ["set", "'sadd', KEYS[1], 'e' .. i", undefined],
    ["zset", "'zadd', KEYS[1], i, 'e' .. i", "e60"],
    ["stream", "'xadd', KEYS[1], i .. '-1', 'f', 'e' .. i", "f=e60"],
  ]) {
    redis("eval", `for i = 1, 60 do redis.call(${add}) end`, "1", key);
    await open(page, `keys?key=${key}`);
    await sees(page.locator("tbody"), /e\d+/);
    if (onSecondPage === undefined) continue;
    await press(page, "Next page");
    await sees(page.locator("tbody"), onSecondPage);
  }

  await open(page, "keys?search=many:*");
  await sees(page, "25,001 keys, and that is all");
  await page.getByRole("tree").focus();
  for (const key of ["Enter", "ArrowDown", "Enter"]) await page.keyboard.press(key);
  await page.waitForURL(/key=many:rare:1/);
  await page.getByLabel("Search keys").fill("y:2499");
  await page.keyboard.press("Enter");
  await sees(page, "11 keys, and that is all");
}

async function changesShards(page) {
  const [shard] = (await cluster()).shards;
  const to = (shard.group % 2) + 1;
  await open(page, "shards");
  const row = page.getByRole("row", { name: `Shard ${shard.id}`, exact: true });
  await press(row, "Move…");
  await page.getByLabel("Pin it there").check();
  await sees(page, `fluxctl shard move ${shard.id} ${to} --pin`);
  await confirm(page, "Move");
  await sees(page.getByRole("region", { name: "Plans" }), "done");
  await sees(row, `group ${to}`);
  const count = (await cluster()).shards.length;
  await press(row, "Split…");
  await confirm(page, "Split");
  assert.equal((await cluster()).shards.length, count + 1);
  await page.getByRole("button", { name: "follower" }).last().click();
  await sees(page, /fluxctl transfer-leader --group 2 --to n\d/);
  await confirm(page, "Transfer");
  await press(page, "Drain n3");
  await sees(page, "fluxctl node drain n3 --yes");
  await page.keyboard.press("Escape");
  await page.getByRole("img", { name: "Operations a second" }).waitFor();
}

async function showsOperations(page) {
  redis("config", "set", "slowlog-log-slower-than", "0");
  redis("set", "<i>slow", "1");
  await open(page, "operations");
  await sees(page.getByRole("region", { name: "Slow requests" }), "<i>slow");
  await sees(page, "n1 can stop now");
  await open(page, "access");
  await sees(page.getByRole("region", { name: "Users" }), "~shop:*");
  await open(page, "findings");
  await sees(page, "The cluster has no backup");
  await page.setViewportSize({ width: 380, height: 700 });
  for (const view of [
    "findings",
    "shards",
    "keys?key=hash",
    "changes",
    "command",
    "usage",
    "settings",
    "access",
    "operations",
    "overview",
  ]) {
    await open(page, view);
    await page.locator(".loading").first().waitFor({ state: "detached" });
    assert(await page.evaluate(() => document.documentElement.scrollWidth <= 380), `${view} is too wide`);
  }
  await page.locator(".plot canvas").nth(5).waitFor();
}

async function hasOnlyTheUsersRights(page) {
  await ask("PUT", "/kv/shop:1", "apples");
  await press(page, "Log out");
  await logIn(page, "clerk", "pw");
  await sees(page, "You may not do this");
  await open(page, "keys?search=shop:*&key=shop:1");
  await sees(page, "1 key, and that is all");
  await sees(page, "apples");
  await press(page, "Edit…");
  await refused(page, "Save", "You may not do this");
  await open(page, "keys?search=shop:*&key=user:1");
  await sees(page.getByRole("region", { name: "Key" }), "You may not do this");
}

await withPage(async (page) => {
  for (const step of [
    logsIn,
    editsAKeyAndPutsItBack,
    changesOnlyWhatItNames,
    tailsChanges,
    searchesAnIndex,
    showsAnyBytesAsText,
    pagesThroughLargeThings,
    changesShards,
    showsOperations,
    hasOnlyTheUsersRights,
  ]) {
    await step(page);
    console.log(`   ${step.name}`);
  }
});
