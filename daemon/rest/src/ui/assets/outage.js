// What a page shows in place of facts that are gone: its object, its session, or the node.
import { fill, h } from "./dom.js";

const main = document.getElementById("main");
const notice = document.getElementById("outage");

const TITLES = { 401: "Signed out", 403: "Permission denied", 404: "Not found" };
const SIGNED_OUT = "The node no longer accepts this user name and password.";

/** Replaces the view for good. */
export function showFailure({ status, message }) {
  const again = text => h("button", { type: "button", onclick: () => location.reload() }, text);
  const way = status === 401 ? again("Sign in again") : h("div.row", {}, h("a", { href: "#/pipelines" }, "All pipelines"), !TITLES[status] && again("Try again"));

  showInterruption();
  fill(main, h("div.trouble", { role: "alert" }, h("h1", {}, TITLES[status] ?? "This view failed to load"), h("p", {}, status === 401 ? SIGNED_OUT : message)), way);

  // An open dialog stays, because it may be waiting for the very removal that has ended the view.
  document.documentElement.dataset.outage = "";
}

/** Hides the view while `error` lasts, and returns it with its input. A view that `isForm` has no facts to hide. */
export function showInterruption(error, isForm = false) {
  const hides = Boolean(error) && !isForm;
  main.hidden = hides;
  notice.role = hides ? "main" : null;
  document.documentElement.toggleAttribute("data-outage", hides);

  const title = !error ? "" : error.isUnanswered ? "No response from the node" : "This view cannot be updated";
  const text = error && `${error.isUnanswered ? "Its state is not known." : error.message} This page keeps trying.`;
  if (notice.textContent !== title + (text ?? "")) fill(notice, error && h("div.trouble", { role: "alert" }, h(isForm ? "h2" : "h1", {}, title), h("p", {}, text)));
}
