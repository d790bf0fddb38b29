// The keys, leases and watchers of an etcd store. With SCREENSHOTS=DIR, it leaves a picture there.
import assert from "node:assert/strict";
import { open, sees, withPage } from "./browser.js";

await withPage(async (page) => {
  const region = (name) => page.getByRole("region", { name, exact: true });
  await open(page, "etcd");
  await sees(region("etcd stores"), "301");
  await sees(region("Leases"), "0000000000000abc");
  await sees(region("Keys"), "<b>leased");
  await region("Watchers")
    .getByRole("row", { name: /^n1 \d+ 1$/ })
    .waitFor();
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/etcd.png` });
  assert(!(await page.locator("body").innerText()).includes("secret"));
  await page.getByRole("link", { name: "Next keys" }).click();
  await sees(region("Keys"), "key/00000150");
  await page.getByLabel("Prefix").fill("key/0000029");
  await page.keyboard.press("Enter");
  await sees(region("Keys"), "key/00000299");
  assert.equal(await region("Keys").getByRole("row").count(), 11);
});
