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
  if (file === "CHANGELOG.md") return "/changelog.md";
  if (file === "docs/README.md") return "/contents.md";
  return file.startsWith("docs/") ? file.slice("docs".length) : `/development/${file.toLowerCase()}`;
}

// sections holds the manual's index: a title, pages and subsections for each of its headings.
export const sections = parseSection(read("docs/README.md"), "##").sections;

// parseSection reads a heading's title and text. marker begins the headings one level below it.
function parseSection(markdown, marker) {
  const [text, ...subsections] = markdown.split(`\n${marker} `);
  return {
    title: text.split("\n")[0],
    pages: [...text.matchAll(/^- \[(.+?)\]\((.+?)\)/gm)].map(([, title, link]) => ({
      title,
      file: path.join("docs", link),
    })),
    sections: subsections.map((subsection) => parseSection(subsection, `${marker}#`)),
  };
}

// listPages returns the files of a section and of its subsections.
export function listPages(section) {
  return [...section.pages.map((page) => page.file), ...section.sections.flatMap(listPages)];
}
