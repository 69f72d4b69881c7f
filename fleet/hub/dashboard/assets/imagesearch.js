// The filter's image: terms. The page does not know the sites' images, so the hub searches them.

import { call } from "./api.js";

const typingMilliseconds = 250;
const refreshMilliseconds = 15000;
const maxTerms = 4;

/** @param {() => void} changed is called when the hub has answered */
export function imageSearch(changed) {
  /** @type {Map<string, Set<string> | Error>} */
  let results = new Map();
  /** @type {string[]} */
  let wanted = [];
  let request = new AbortController();
  let timer = 0;

  /** @param {string} text @param {AbortSignal} signal @returns {Promise<[string, Set<string> | Error]>} */
  const search = (text, signal) => call(`/v1/site-images?image=${encodeURIComponent(text)}`, /** @type {any} */ ({ signal }))
    .then((/** @type {{sites: string[] | null}} */ body) => [text, new Set(body.sites)], (err) => [text, err]);

  async function load() {
    const { signal } = request = new AbortController();
    const answers = await Promise.all(wanted.map((text) => search(text, signal)));
    if (signal.aborted) return;
    results = new Map(answers);
    timer = setTimeout(load, refreshMilliseconds);
    changed();
  }

  function close() { request.abort(); clearTimeout(timer); }

  return {
    close,
    /** Keeps the results for these texts current, and says why there are none yet. @param {string[]} texts */
    want(texts) {
      const tooMany = texts.length > maxTerms;
      const next = tooMany ? [] : texts;
      if (JSON.stringify(next) !== JSON.stringify(wanted)) {
        close();
        wanted = next;
        if (wanted.length) timer = setTimeout(load, typingMilliseconds); else results.clear();
      }
      if (tooMany) return { waiting: false, problem: `A filter has at most ${maxTerms} image: terms.` };
      const failure = texts.map((text) => results.get(text)).find((r) => r instanceof Error);
      return { waiting: texts.some((text) => !results.has(text)), problem: failure ? `The image search failed: ${failure.message}` : "" };
    },
    /** Valid once want reports neither waiting nor a problem. @param {string} text */
    sitesWith: (text) => /** @type {Set<string>} */ (results.get(text)),
  };
}
