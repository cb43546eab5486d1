// Takes the manual's pictures of the pages, with the sample company of `make dev`.
//
//     node tools/browser/pictures.mjs target/debug/quorate target/tools docs/images

import { join } from "node:path";

import { Home, PHONE, chromium } from "./kit.mjs";

const [home, browser] = [new Home(), await chromium()];
try {
  await home.start("dev --base-port 0 --company");
  // The pages of `quorate dev` itself have buttons that no real trustee sees.
  const ui = await home.start("ui --port 0 --no-open --context anna");
  const page = await browser.newPage({ viewport: { width: 1366, height: 885 }, timezoneId: "Europe/Berlin" });
  const take = (name, fullPage = true) => page.screenshot({ path: join(process.argv[4], `${name}.png`), fullPage });
  await page.goto(ui.link);
  await page.locator("#zone", { hasText: "Berlin" }).waitFor();
  await page.getByText("checked yet").first().waitFor({ state: "hidden" });
  await take("inbox", false);
  await take("overview");
  await page.locator("#runs").getByRole("link", { name: "Salaries" }).click();
  await page.getByRole("button", { name: "Approve" }).waitFor();
  await take("review");
  await page.setViewportSize(PHONE);
  await page.goto(`${ui.url}/payment?tx_id=AH-1084`);
  await take("phone", false);

  await page.setViewportSize({ width: 1200, height: 560 });
  const press = (name) => page.getByRole("button", { name }).click();
  const upload = async (rows) => {
    await page.getByRole("link", { name: "New payment" }).click();
    const buffer = Buffer.from(["Employee,Wallet,Gross Pay,Tax,Net Pay,Currency", ...rows].join("\n"));
    await page.getByLabel("Spreadsheet").setInputFiles({ name: "bonus.csv", mimeType: "text/csv", buffer });
    await page.getByLabel("Name of the run").fill("Annual bonus");
    await press("Review the file");
  };
  const { payees } = await home.run("addresses");
  const row = (name, pay) => `${name},${payees.find((payee) => payee.name === name).address},${pay},USDC`;
  const amara = row("Amara Nwosu", "2000.00,500.00,1500.00");
  await upload([amara, row("Hana Sato", "16000.00,4000.00,12000.00"), row("Jonas Weber", "1200.00,300.00,900.00")]);
  await page.locator("#columns").waitFor();
  await take("columns");
  await page.getByRole("radio", { name: "Net Pay" }).check();
  await press("Review the file");
  await press("Request 3 payments");
  await page.getByRole("link", { name: "Open the run" }).waitFor();
  await upload([amara, row("Hana Sato", "1600.00,400.00,1200.00"), row("Mei Lin", "1800.00,450.00,1350.00")]);
  await page.locator("#mode").waitFor();
  await take("correction");
} finally {
  await browser.close().then(() => home.end());
}
