// Where the repository's pages are on the site.
import fs from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";

export const root = fileURLToPath(new URL("../..", import.meta.url));
export const outDir = path.join(root, "bin/site");
export const base = process.env.SITE_BASE || "/";
export const repository = "https://github.com/slimfaas/slimfaas";

export const read = (file) => fs.readFileSync(path.join(root, file), "utf8");

// sitePath returns the place of a page or picture, given its path in the repository.
export function sitePath(file) {
  if (file === "README.md") return "/index.md";
  if (file === "docs/README.md") return "/contents.md";
  return file.startsWith("docs/") ? file.slice("docs".length) : `/development/${file.toLowerCase()}`;
}

// sections holds the headings of the manual's index, each with the pages that it lists.
export const sections = read("docs/README.md").split("\n## ").slice(1).map((section) => ({
  title: section.split("\n")[0],
  pages: [...section.matchAll(/^- \[(.+?)\]\((.+?)\)/gm)].map(([, title, link]) => ({
    title,
    file: path.join("docs", link),
  })),
}));
