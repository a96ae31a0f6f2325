// Gives each step of a wizard an entry in the browser's history, so that its Back button returns to the previous step.

const enteredStep = () => history.state?.step ?? 0;

/**
 * The address stays the same, so the view is not opened again, and keeps its passwords. `current` returns the wizard's
 * step, and `onBack` gets an earlier one. Returns the function to call for each step forward.
 */
export function stepHistory(life, current, onBack) {
  const address = location.hash;

  // Only its checks lead to a later step, which neither a reload nor the Forward button runs.
  function follow() {
    if (location.hash !== address) return;

    if (enteredStep() > current()) history.go(current() - enteredStep());
    else if (enteredStep() < current()) onBack(enteredStep());
  }

  window.addEventListener("popstate", follow, { signal: life.signal });
  if (enteredStep() > 0) history.go(-enteredStep());
  return step => history.pushState({ step }, "");
}
