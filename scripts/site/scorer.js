// Ranks the results of a search. A heading that equals a phrase of several words comes first. Guides and concepts come
// next, and pages for contributors last.
var Scorer = {
  score: ([page, title, , , score]) => {
    const phrase = (new URLSearchParams(location.search).get("q") ?? "").trim().toLowerCase();
    if (phrase.includes(" ") && title.toLowerCase().split(" > ").pop() === phrase) return 100 * score;
    // A page that is named after the phrase goes before those that only have a section on it.
    if (page.split("/").pop().startsWith(phrase.replaceAll(" ", "-"))) score *= 1.5;
    return score * (/^docs\/(guides|concepts)\//.test(page) ? 2 : /^docs\/(decisions|internals)\//.test(page) ? 0.25 : 1);
  },
  title: 15,
  partialTitle: 7,
  term: 5,
  partialTerm: 2,
};
