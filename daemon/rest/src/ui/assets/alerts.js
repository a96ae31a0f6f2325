// Says whether alerts are set up, and when one last arrived.
import { ago, h, withCode } from "./dom.js";

/** A paragraph for the response of `GET /v1/alerts`. */
export function alertStatus({ enabled, last_delivered_ms: deliveredMs, failure }) {
  if (!enabled) {
    return h("p.soft", {}, withCode("Alerts are not set up. Set `worker.alerts.url` to hear of problems in Slack, Teams or PagerDuty."));
  }

  if (failure) {
    return h("p.trouble.warn", {}, `Alerts have not arrived for ${ago(failure.since_ms)}: ${failure.error}`);
  }

  const last = deliveredMs ? `The last one arrived ${ago(deliveredMs)} ago.` : "None has been sent yet. To send one, run `levada alerts test`.";
  return h("p.soft", {}, withCode(`Alerts are set up. ${last}`));
}
