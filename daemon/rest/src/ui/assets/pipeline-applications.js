// The stream applications that read a pipeline's topics. Their problems are among those of the source.
import { fill, h, rows, say, short, state, table } from "./dom.js";

const COLUMNS = [["Application"], ["State"], ["Lag", "num"], ["Reads"], ["Writes"]];

/** The text and the colour of an application's state. */
function stateOf(application) {
  if (application.state === "stopped") return application.lag > 0 ? ["Stopped with records waiting", "bad"] : ["Stopped"];
  return application.incomplete_inputs.length ? ["Incomplete input", "warn"] : ["Running", "good"];
}

function applicationRow({ name }) {
  const shown = h("td.near");
  const lag = h("td.num");
  const inputs = h("td.soft");
  const outputs = h("td.soft");

  function update(now) {
    const [text, kind] = stateOf(now);
    if (shown.textContent !== text) fill(shown, state(text, kind));

    say(lag, short(now.lag));
    say(inputs, now.inputs.map(topic => now.incomplete_inputs.includes(topic) ? `${topic} (incomplete)` : topic).join(", "));
    say(outputs, now.outputs.join(", ") || "–");
  }

  return { element: h("tr", {}, h("td.name", {}, name), shown, lag, inputs, outputs), update };
}

export function applicationsCard() {
  const body = h("tbody");
  const element = h("section.card");

  function update({ applications = [] }) {
    element.hidden = !applications.length;
    if (applications.length && !element.firstChild) {
      fill(element, h("header", {}, h("h2", {}, "Stream applications")), table("Stream applications", COLUMNS, body));
    }
    rows(body, applications, one => one.name, applicationRow);
  }

  return { element, update };
}
