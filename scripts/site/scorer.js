// Ranks the results of a search. Guides and concepts come first, and pages for contributors last.
var Scorer = {
  score: ([page, , , , score]) =>
    score * (/^docs\/(guides|concepts)\//.test(page) ? 2 : /^docs\/(decisions|internals)\//.test(page) ? 0.25 : 1),
  title: 15,
  partialTitle: 7,
  term: 5,
  partialTerm: 2,
};
