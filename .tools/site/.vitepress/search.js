// The options of the local search. VitePress sends these functions to the browser as text, so each must be
// self-contained.
export const search = {
  provider: "local",
  options: {
    detailedView: true,
    miniSearch: {
      options: {
        // A name such as ReplicasMin or EDGE_DRAIN is found both whole and by its words.
        tokenize: (text) => (text.match(/\w+/g) ?? []).flatMap((name) => {
          const words = name.split(/_+|(?<=[a-z])(?=[A-Z][a-z])/);
          return words.length > 1 && name !== "SlimFaas" ? [name, ...words] : [name];
        }),
        // Readers type questions, so drop the words that every question has, and the plural.
        processTerm: (term) => {
          const filler = /^(an?|and|are|can|do|does|for|how|i|in|is|it|my|of|on|or|slimfaas|the|to|what|when|with)$/i;
          return filler.test(term) ? null : term.toLowerCase().replace(/(?<=\w\w[^s])s$/, "");
        },
      },
      searchOptions: {
        fuzzy: (term) => (term.length > 5 ? 0.2 : false),
        prefix: true,
        boost: { title: 3, text: 2, titles: 1.5 },
      },
    },
  },
};
