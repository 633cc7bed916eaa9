import { base, outDir, repository, sections, sitePath } from "../layout.js";
import { search } from "./search.js";

// labelCells gives each cell the heading of its column, for the layout on phones.
function labelCells(tokens) {
  let headings = [];
  let column = 0;
  tokens.forEach((token, i) => {
    if (token.type === "table_open") headings = [];
    if (token.type === "th_open") headings.push(tokens[i + 1].children.map((child) => child.content).join(""));
    if (token.type === "tr_open") column = 0;
    if (token.type === "td_open") token.attrSet("data-label", headings[column++]);
  });
}

// A newcomer does not need this section. VitePress opens a collapsed group while one of its pages is shown.
const collapsedSection = "Development";

function sidebarGroup(section) {
  return {
    text: section.title,
    collapsed: section.title === collapsedSection,
    items: [
      ...section.pages.map((page) => ({ text: page.title, link: sitePath(page.file) })),
      ...section.sections.map(sidebarGroup),
    ],
  };
}

export default {
  title: "SlimFaas",
  description: "A reverse proxy that scales idle services to zero",
  srcDir: "pages",
  outDir,
  base,
  ignoreDeadLinks: "localhostLinks",
  head: [
    ["link", { rel: "icon", href: "data:," }],
    // Browsers then refuse other hosts to scripts too. VitePress evaluates the functions of search.js.
    ["meta", {
      "http-equiv": "Content-Security-Policy",
      content: "default-src 'self' data: 'unsafe-inline' 'unsafe-eval'",
    }],
  ],
  markdown: {
    linkify: false, // "http://host:port" is no link
    attrs: { disable: true }, // the pages use braces as text
    languageAlias: { caddyfile: "nginx" },
    // The pages link to the anchors that GitHub makes.
    anchor: { slugify: (heading) => heading.toLowerCase().replace(/[^\p{L}\p{N} _-]/gu, "").replaceAll(" ", "-") },
    config(md) {
      // Vue must not evaluate {{…}} in code, and long names may wrap between their words.
      const wordBoundary = /(?<=\w{4}[_/]|[A-Za-z]{13}[a-z])(?=[A-Z])/g;
      md.renderer.rules.code_inline = (tokens, i) =>
        `<code v-pre>${md.utils.escapeHtml(tokens[i].content).replace(wordBoundary, "<wbr>")}</code>`;
      md.core.ruler.push("label_cells", ({ tokens }) => labelCells(tokens));
    },
  },
  transformPageData(page) {
    // The tables of these pages need the space of the outline.
    if (["configuration.md", "reference/metrics.md"].includes(page.relativePath)) page.frontmatter.aside = false;
  },
  vite: { build: { chunkSizeWarningLimit: 2000 } }, // Swagger UI and the search index load on demand
  themeConfig: {
    nav: [
      { text: "Contents", link: "/contents" },
      { text: "OpenAPI", link: "/reference/openapi" },
      { text: "Source", link: repository },
    ],
    sidebar: sections.map(sidebarGroup),
    outline: [2, 3],
    search,
  },
};
