// Debian's Chromium, and the nodes that tests/cluster/test_console.py has started.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { chromium } from "playwright-core";

/** Each has `name`, `http`, `resp` and `pid`. */
export const nodes = JSON.parse(process.env.NODES);
export const password = process.env.PASSWORD;

/** Sends a request as a program does. Returns the text of the answer. */
export async function ask(method, path, body, node = nodes[0]) {
  const headers = password ? { Authorization: `Basic ${Buffer.from(`default:${password}`).toString("base64")}` } : {};
  const response = await fetch(`http://127.0.0.1:${node.http}${path}`, { method, body, headers });
  assert(response.ok || response.status === 404, `${method} ${path}: ${response.status}`);
  return response.ok ? response.text() : null;
}

export function redis(...words) {
  const env = { ...process.env, ...(password && { REDISCLI_AUTH: password }) };
  return execFileSync("redis-cli", ["-p", nodes[0].resp, ...words], { env, encoding: "utf8" }).trim();
}

/** Runs `work` with a page, and fails if the page has thrown anything or broken its content security policy. */
export async function withPage(work, flags = []) {
  const executablePath = process.env.PATH.split(":")
    .map((folder) => `${folder}/chromium`)
    .find(existsSync);
  assert(executablePath, "chromium is not in PATH");
  const browser = await chromium.launch({ executablePath, args: ["--disable-gpu", "--no-proxy-server", ...flags] });
  const page = await browser.newPage({ viewport: { width: 1280, height: 860 } });
  page.setDefaultTimeout(Number(process.env.PATIENCE_MS ?? 60_000));
  const faults = [];
  page.on("pageerror", (error) => faults.push(error.stack));
  page.on("console", (line) => /Content Security Policy|Trusted/.test(line.text()) && faults.push(line.text()));
  try {
    await work(page);
    assert.deepEqual(faults, []);
  } catch (error) {
    console.log(`${page.url().slice(0, 200)}\n${(await page.locator("body").innerText()).slice(0, 3000)}`, faults);
    throw error;
  } finally {
    await browser.close();
  }
}

export const open = (page, view, node = nodes[0]) => page.goto(`http://127.0.0.1:${node.http}/console/#/${view}`);
export const sees = (within, text) => within.getByText(text).first().waitFor();
export const press = (within, name) => within.getByRole("button", { name, exact: true }).first().click();

/** Presses the button of the open dialog, and waits until the dialog has closed. */
export async function confirm(page, verb) {
  await press(page.getByRole("dialog"), verb);
  await page.getByRole("dialog").waitFor({ state: "detached" });
}

export async function logIn(page, user, secret) {
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(secret);
  await page.keyboard.press("Enter");
}
