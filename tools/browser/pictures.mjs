// Takes the manual's pictures of the pages, with the sample payments of `make dev`.
//
//     node tools/browser/pictures.mjs target/debug/quorate target/tools docs/images

import { join } from "node:path";

import { Home, PHONE, chromium } from "./kit.mjs";

const [home, browser] = [new Home(), await chromium()];
try {
  await home.start("dev --base-port 0 --payments --history");
  // The pages of `quorate dev` itself have buttons that no real trustee sees.
  const ui = await home.start("ui --port 0 --no-open --context node1");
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

  await page.setViewportSize({ width: 1200, height: 560 });
  const press = (name) => page.getByRole("button", { name }).click();
  const upload = async (rows) => {
    await page.getByRole("link", { name: "New payment" }).click();
    const buffer = Buffer.from(["Supplier,Purpose,Balance Due,Currency", ...rows].join("\n"));
    await page.getByLabel("Spreadsheet").setInputFiles({ name: "march.csv", mimeType: "text/csv", buffer });
    await page.getByLabel("Name of the run").fill("Suppliers March");
    await press("Review the file");
  };
  await upload(["acme,Hosting,1310.00,USD", "globex,Support,38000.00,USD", "initech,Licences,420.50,USD"]);
  await page.locator("#columns").waitFor();
  await take("columns");
  await press("Review the file");
  await press("Request 3 payments");
  await page.getByRole("link", { name: "Open the run" }).waitFor();
  await upload(["acme,Hosting,1310.00,USD", "globex,Support,3800.00,USD", "Harbour Legal,Advice,950.00,USD"]);
  await page.locator("#mode").waitFor();
  await take("correction");
} finally {
  await browser.close().then(() => home.end());
}
