// Takes the manual's pictures of the pages that `make dev` opens.
//
//     node tools/browser/pictures.mjs target/debug/quorate target/tools docs/images

import { join } from "node:path";

import { Home, PHONE, chromium } from "./kit.mjs";

const [home, browser] = [new Home(), await chromium()];
try {
  const { ui } = await home.start("dev --base-port 0 --payments --history");
  const page = await browser.newPage({ viewport: { width: 1200, height: 660 }, timezoneId: "Europe/Berlin" });
  const take = (name, fullPage = true) => page.screenshot({ path: join(process.argv[4], `${name}.png`), fullPage });
  await page.goto(ui.link);
  await page.locator("#zone", { hasText: "Berlin" }).waitFor();
  await page.getByText("checked yet").first().waitFor({ state: "hidden" });
  await take("inbox");
  await page.locator("a[href*='run?']").first().click();
  await page.getByRole("button", { name: "Approve" }).waitFor();
  await take("review");
  await page.setViewportSize(PHONE);
  await page.goto(`${ui.url}/payment?tx_id=bill-423`);
  await take("phone", false);
} finally {
  await browser.close().then(() => home.end());
}
