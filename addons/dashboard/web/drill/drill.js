// The drill view: the running or last drill at /drill, and the setup of the next one at /drill/new.
import { useRequest } from "../core/api.js";
import { navigate, useLocation } from "../core/router.js";
import { useTopic } from "../core/stream.js";
import { html, stylesheet, useEffect } from "../core/view.js";
import { Button } from "../ui/controls.js";
import { PageHeader } from "../ui/layout.js";
import { Failed, Loading } from "../ui/states.js";
import { DRILLS_PATH } from "./report.js";
import { RunView } from "./run.js";
import { Setup } from "./setup.js";

await stylesheet(new URL("./drill.css", import.meta.url));

export function Drill() {
  const { data, error } = useTopic("drill", {});
  const wantsNew = useLocation().segments[1] === "new";
  const run = error ? undefined : data?.run;
  const isRunning = Boolean(run) && run.phase !== "finished";
  useEffect(() => {
    if (isRunning && wantsNew) navigate("/drill", { replace: true });
  }, [isRunning, wantsNew]);
  if (run && (isRunning || !wantsNew)) return html`<${RunView} run=${run} />`;
  const content = data ? html`<${Scenarios} />` : html`<${Loading} />`;
  return html`
    <${PageHeader} title="Drill" subtitle="Make hosts fail, measure the pauses, and check that nothing is lost">
      ${run && html`<${Button} icon="history" href="/drill">Last result<//>`}
    <//>
    ${error ? html`<${Failed} error=${error} />` : content}`;
}

function Scenarios() {
  const { data, error, reload } = useRequest(`${DRILLS_PATH}/scenarios`);
  if (error) return html`<${Failed} error=${error} onRetry=${reload} />`;
  return data ? html`<${Setup} scenarios=${data.scenarios} />` : html`<${Loading} />`;
}
