// Finds a page the way a person does.

/** The pages that are not in the main navigation, by the entry that leads to them. */
const SECTIONS = {
  Payments: ["Open requests", "History", "New request"],
  Balances: ["Statement"],
  Operations: ["Policy", "Ballots", "Trustees", "Health", "Vote"],
};

/**
 * Follows a link, if need be through its section.
 * @param {import("playwright-core").Page} page
 * @param {string} name
 * @param {boolean} exact
 */
export async function follow(page, name, exact = true) {
  const section = Object.keys(SECTIONS).find((it) => SECTIONS[it].includes(name));
  if (!section) return page.getByRole("link", { name, exact }).first().click();
  await page.getByRole("navigation", { name: "Sections" }).getByRole("link", { name: section }).click();
  return page.getByRole("navigation", { name: section }).getByRole("link", { name }).click();
}
