// Fails if the built site links to a missing file or heading, or loads something from another host.
import fs from "node:fs";
import path from "node:path";
import { base, outDir } from "./layout.js";

const origin = "http://site.invalid";
const files = new Set(fs.readdirSync(outDir, { recursive: true }));
const texts = new Map([...files].filter((file) => /\.(html|css)$/.test(file))
  .map((file) => [file, fs.readFileSync(path.join(outDir, file), "utf8")]));

// findProblem returns what is wrong with a reference in a file, if anything.
function findProblem(file, reference, isLink) {
  const url = new URL(reference, origin + base + file);
  if (url.origin !== origin) return isLink || url.protocol === "data:" ? undefined : "is loaded from another host";
  const target = decodeURIComponent(url.pathname).replace(/\/$/, "/index.html").slice(base.length);
  if (!url.pathname.startsWith(base) || !files.has(target)) return "does not exist";
  const id = decodeURIComponent(url.hash.slice(1));
  return id && !texts.get(target)?.includes(` id="${id}"`) ? "names no heading" : undefined;
}

let count = 0;
for (const [file, text] of texts) {
  const pattern = file.endsWith(".css") ? /(url)\(["']?([^"')]+)/g : /<(\w+)[^<>]*? (?:href|src)="([^"]+)"/g;
  for (const [, tag, reference] of text.matchAll(pattern)) {
    count++;
    const problem = findProblem(file, reference, tag === "a");
    if (problem) {
      console.error(`${file}: ${reference} ${problem}`);
      process.exitCode = 1;
    }
  }
}
console.log(`checked ${count} references in ${texts.size} files of ${outDir}`);
