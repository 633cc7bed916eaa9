// Copies the manual to pages/, the input of VitePress. The files are written for readers of the repository, so this
// redirects their links, and makes a page of each example that they link to.
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { listPages, read, repository, root, sections, sitePath } from "./layout.js";

const pagesDir = path.join(root, ".tools/site/pages");
const pages = ["README.md", "docs/README.md", ...sections.flatMap(listPages)];
const unsearchable = "---\nsearch: false\n---\n\n";

function write(file, content) {
  fs.mkdirSync(path.dirname(path.join(pagesDir, file)), { recursive: true });
  fs.writeFileSync(path.join(pagesDir, file), content);
}

// listFiles returns the tracked files at or below a path, so that nothing left by running an example is published.
function listFiles(target) {
  return execFileSync("git", ["ls-files", target], { cwd: root, encoding: "utf8" }).split("\n").filter(Boolean);
}

// stageExample writes a page that shows a file, or the files of a directory, and returns its path.
function stageExample(target) {
  const blocks = listFiles(target).filter((file) => !file.endsWith("-lock.json")).map((file) => {
    const language = file.match(/\.(yaml|js|json|sh|py|php|html)$/)?.[1] ?? "text";
    const heading = file === target ? "" : `## ${path.relative(target, file)}\n\n`;
    return `${heading}~~~~${language}\n${read(file).trimEnd()}\n~~~~\n`;
  });
  const page = `/files/${target.replaceAll(".", "-")}.md`;
  const intro = `# ${path.basename(target)}\n\nThis is \`${target}\` in a clone of the repository.\n\n`;
  write(page, unsearchable + intro + blocks.join("\n"));
  return page;
}

// stageLink makes the target of a page's link available, and returns its address on the site.
function stageLink(page, link) {
  const [file, fragment] = link.split("#");
  if (file === "" || file.includes(":")) return link;
  const target = path.join(path.dirname(page), file).replace(/\/$/, "");
  if (!fs.existsSync(path.join(root, target))) throw new Error(`${page}: the link to ${link} leads nowhere`);
  if (pages.includes(target)) return sitePath(target) + (fragment ? `#${fragment}` : "");
  if (target === "docs/reference/openapi.json") return "/reference/openapi.md";
  if (/\.(png|gif|svg|json)$/.test(target)) {
    write(`public/files/${target}`, fs.readFileSync(path.join(root, target)));
    return `/files/${target}`;
  }
  const isExample = /^docs\/examples\/|^deploy\/(proxies|prometheus)|\.(yaml|sh)$|^LICENSE$/.test(target);
  return isExample ? stageExample(target) : `${repository}/blob/main/${target}`;
}

function convertProse(page, text) {
  return text
    .replace(/\]\(([^)\s]+)\)/g, (_, link) => `](${stageLink(page, link)})`)
    // A picture element follows the system's theme, and not the site's switch.
    .replace(/<picture>.*?srcset="(.+?)".*?<img src="(.+?)"(.*?)>\s*<\/picture>/gs, (_, dark, light, attributes) =>
      `<p><img class="dark-only" src="${stageLink(page, dark)}"${attributes}>` +
      `<img class="light-only" src="${stageLink(page, light)}"${attributes}></p>`)
    .replace(/^- \[ \] /gm, "- ");
}

// addPlatformTabs shows a page's first code block in its place on each platform, if it is a list of annotations.
function addPlatformTabs(block) {
  const annotations = block.match(/^```yaml.*\n(SlimFaas\/[^`]+)```$/)?.[1];
  if (!annotations || annotations.includes("SlimFaas/TargetFunction")) return block;
  const marked = `SlimFaas/Function: "true"\n${annotations}`;
  const tab = (title, parents, indent, lines) =>
    `~~~yaml [${title}]\n${parents}\n${lines.replace(/^(?=.)/gm, " ".repeat(indent))}~~~\n`;
  return "::: code-group\n" +
    tab("Kubernetes", "kind: Deployment\nmetadata:\n  name: shop\n  annotations:", 4, marked) +
    tab("Compose", "services:\n  shop:\n    labels:", 6, marked) +
    tab("Laptop", "# slimfaas.local.yaml\nfunctions:\n  shop:\n    annotations:", 6, annotations) + ":::";
}

function stagePage(page) {
  const parts = read(page).split(/(^```.*?^```)/ms); // prose and code blocks alternate
  if (parts.length > 1 && !page.startsWith("docs/reference/")) parts[1] = addPlatformTabs(parts[1]);
  const text = parts.map((part, i) => (i % 2 === 0 ? convertProse(page, part) : part)).join("");
  const isSearchable = !sitePath(page).startsWith("/development/") && page !== "docs/README.md";
  write(sitePath(page), (isSearchable ? "" : unsearchable) + text);
}

const unlisted = listFiles("docs/*.md").filter((file) => !pages.includes(file) && !file.startsWith("docs/examples/"));
if (unlisted.length > 0) throw new Error(`add these pages to docs/README.md: ${unlisted.join(", ")}`);

fs.rmSync(pagesDir, { recursive: true, force: true });
pages.forEach(stagePage);
write("public/openapi.json", read("docs/reference/openapi.json"));
write("reference/openapi.md", "---\ntitle: OpenAPI document\nlayout: page\n---\n\n<OpenApi />\n");
for (const file of ["swagger-ui-bundle.js", "swagger-ui-bundle.js.LICENSE.txt", "swagger-ui.css"]) {
  write(`public/${file}`, read(`.tools/site/node_modules/swagger-ui-dist/${file}`));
}
