// A user's program for TestGeneratedClient. All its paths, parameters and types come from the generated hub.ts.
import { ok } from "@oazapfts/runtime";
import * as hub from "./hub";

declare const process: { env: Record<string, string> };

async function main(): Promise<void> {
  const { HUB, SITE, TOKEN, SINCE, UNTIL } = process.env;
  hub.defaults.baseUrl = HUB;
  const refusal = await hub.getSiteHistory(SITE);
  console.log("anonymous:", refusal.status, "remedy" in refusal.data ? refusal.data.remedy : "");
  hub.defaults.headers = { Authorization: `Bearer ${TOKEN}` };

  let $continue: string | undefined;
  do {
    const page = await ok(hub.getSiteHistory(SITE, { kind: ["verdict", "device"], limit: 2, $continue }));
    console.log("page:", page.events?.map((event) => event.state ?? event.subject).join(", "));
    $continue = page.continue;
  } while ($continue);

  const report = await ok(hub.getAvailability({ since: SINCE, until: UNTIL, site: [SITE] }));
  for (const row of report.rows ?? []) {
    console.log(`${row.name}: up ${row.tradingSeconds} s, down ${row.cannotTradeSeconds} s, ${row.cause}`);
  }
}

void main();
