// Finds a page the way a person does.

/**
 * Follows a link, if need be through Operations.
 * @param {import("playwright-core").Page} page
 * @param {string} name
 * @param {boolean} exact
 */
export async function follow(page, name, exact = true) {
  const within = (label) => page.getByRole("navigation", { name: label }).getByRole("link", { name }).click();
  if (["Overview", "Payments", "Runs", "Payees", "Accounts", "Settings"].includes(name)) return within("Sections");
  if (!["Ballots", "Trustees", "Health", "Vote"].includes(name)) return page.getByRole("link", { name, exact }).first().click();
  await page.locator("footer").getByRole("link", { name: "Operations" }).click();
  return within("Operations");
}
