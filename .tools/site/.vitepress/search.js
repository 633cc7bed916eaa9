// The options of the local search. VitePress sends these functions to the browser as text, so each must be
// self-contained.
export const search = {
  provider: "local",
  options: {
    detailedView: true,
    miniSearch: {
      options: {
        // A name such as ReplicasMin, EDGE_DRAIN or HTTP/3 is found both whole and by its words.
        tokenize: (text) => (text.replace(/back up/gi, "backup").match(/http\/\d|\w+/gi) ?? []).flatMap((name) => {
          const words = name.split(/[_/]+|(?<=[a-z])(?=[A-Z][a-z])/);
          return words.length > 1 && name !== "SlimFaas" ? [name, ...words] : [name];
        }),
        processTerm: (term) => {
          const word = term.toLowerCase();
          // Readers type questions, so drop the words that every question has, and the remains of "it's" and "won't".
          const stopWords = " a an and are be can do does for has have how i if in is it its my of on or s should" +
            " slimfaas t that the there this to what when which why will with you your ";
          if (stopWords.includes(` ${word} `)) return null;
          if (word === "https") return word;
          const synonyms = new Map([
            ["argocd", "argo cd"], ["autocomplete", "completion"], ["brew", "homebrew"], ["cert", "certificate"],
            ["certs", "certificate"], ["dlq", "dead letter"], ["dst", "daylight saving"], ["k8s", "kubernetes"],
            ["letsencrypt", "let encrypt"], ["pdb", "poddisruptionbudget"], ["ram", "memory"],
            ["throttle", "rate limit"], ["timezone", "time zone"], ["virtualenv", "venv"], ["whitelist", "allowlist"],
          ]);
          // Reduce "stops", "stopped" and "stopping" to one stem, and likewise "encrypted" and "encryption".
          return (synonyms.get(word) ?? word).split(" ").map((part) => part
            .replace(/(?<=\w\w)ie[sd]$/, "y")
            .replace(/(?<=\w\w[^s])s$/, "")
            .replace(/(?<=\w{3})(ing|ed|e|(?<=[st])ion)$/, "")
            .replace(/(?<=\w\w)([bgmnpt])\1$/, "$1"));
        },
      },
      searchOptions: {
        fuzzy: (term) => (term.length > 5 ? 1 : false),
        prefix: (term, i, terms) => term.length > 3 || i === terms.length - 1,
        // An exact word outweighs its completions, and all words of a query outweigh one that is repeated.
        weights: { fuzzy: 0.15, prefix: 0.1 },
        bm25: { k: 0.6, b: 0.4, d: 0.5 },
        // A quick start or guide with the term in its title ranks first, so that broad searches find whole pages.
        // The references mention nearly every word, and would displace the guides. They rank lower, except for the
        // name of a setting, metric, annotation, command or problem.
        boostDocument: (id, term, { title, titles }) => {
          if (!/\/reference\/|\/configuration\.html/.test(id)) {
            const isPageTopic = titles.length === 0 && title.toLowerCase().replace("back up", "backup").includes(term);
            if (!isPageTopic) return 1;
            return id.includes("/getting-started/") ? 3 : 2;
          }
          if (term.includes("_")) return 1.3;
          return /\/(annotations|cli|problems)\.html/.test(id) && title.toLowerCase().includes(term) ? 1 : 0.7;
        },
        boost: { title: 3, text: 2, titles: 1.5 },
      },
    },
  },
};
