// Follows the logs of a changing set of containers, across their restarts and the page's reconnections.
import { subscribe } from "../core/stream.js";
import { LogBuffer, sortable } from "./buffer.js";
import { containersOf, statusOf } from "./containers.js";

/** @import {Failure, KubeObject} from "../core/api.js" */
/** @import {Line, Origin} from "./buffer.js" */
/**
 * @typedef {{key: string, label: string, namespace: string, pod: string, container: string, run: string}} Source
 *   `run` changes when the container restarts.
 * @typedef {{origin: Origin, run?: string, cancel?: () => void, latest: string, responded?: boolean,
 *   error?: Failure}} Stream
 * @typedef {{lines: Line[], errors: Failure[], open: boolean, loading: boolean, partial: boolean}} Log
 */

export const ALL_CONTAINERS = "*";
export const MAX_STREAMS = 20;
const TAIL_LINES = 5000;
const PUBLISH_DELAY_MS = 150;
const SERIES_COLOURS = 6;

/**
 * Lists the containers that have a log, those of the newest Pods first.
 * @param {KubeObject[]} pods
 * @param {{container: string, previous: boolean, merged: boolean}} choice
 * @returns {Source[]}
 */
export function sourcesOf(pods, { container, previous, merged }) {
  const all = container === ALL_CONTAINERS;
  const newest = pods.toSorted((a, b) => b.metadata.creationTimestamp.localeCompare(a.metadata.creationTimestamp));
  return newest.flatMap((pod) =>
    containersOf(pod).flatMap(({ id }) => {
      const { state, lastState, containerID, restartCount } = statusOf(pod, id) ?? {};
      const started = (!previous && (state?.running ?? state?.terminated)) || lastState?.terminated;
      if (!started || !(all || id === container)) return [];
      const { uid, namespace, name } = pod.metadata;
      const label = [merged && name, all && id].filter(Boolean).join("/");
      const run = previous ? "previous" : `${restartCount} ${containerID} ${started.startedAt}`;
      return { key: `${uid}/${id}`, label, namespace, pod: name, container: id, run };
    }),
  );
}

export class Follower {
  #buffer = new LogBuffer();
  /** @type {Map<string, Stream>} */
  #streams = new Map();
  /** @type {Source[]} */
  #sources = [];
  #started = 0;
  #tailed = false;
  #timer = 0;
  #previous;
  #onChange;

  /**
   * @param {boolean} previous
   * @param {(log: Log) => void} onChange
   */
  constructor(previous, onChange) {
    this.#previous = previous;
    this.#onChange = onChange;
  }

  /** @param {Source[]} sources */
  follow(sources) {
    this.#sources = sources;
    const known = new Set(sources.map(({ key }) => key));
    const wanted = sources.slice(0, MAX_STREAMS);
    for (const [key, stream] of this.#streams) {
      if (wanted.some((source) => source.key === key)) continue;
      // A deleted Pod's last lines may be on their way. Its stream must not go on with a successor of its name.
      const succeeded = wanted.some(({ label }) => label === stream.origin.label);
      const ending = !known.has(key) && !succeeded && stream.cancel && !stream.error;
      if (ending && this.#streams.size <= 2 * MAX_STREAMS) continue;
      stream.cancel?.();
      Object.assign(stream, { cancel: undefined, run: undefined, error: undefined, responded: true });
      if (!known.has(key)) this.#streams.delete(key);
    }
    const tailLines = Math.ceil(TAIL_LINES / wanted.length);
    for (const source of wanted) {
      const stream = this.#streams.get(source.key) ?? {
        origin: { label: source.label, series: 1 + (this.#started++ % SERIES_COLOURS) },
        latest: "",
      };
      this.#streams.set(source.key, stream);
      if (!stream.cancel && stream.run !== source.run) this.#open(source, stream, tailLines);
    }
    this.#publish();
  }

  close() {
    clearTimeout(this.#timer);
    for (const { cancel } of this.#streams.values()) cancel?.();
  }

  /**
   * @param {Source} source
   * @param {Stream} stream
   * @param {number} tailLines
   */
  #open({ namespace, pod, container, run }, stream, tailLines) {
    let received = 0;
    /** @param {Partial<Stream>} change */
    const update = (change) => {
      Object.assign(stream, { responded: true, error: undefined }, change);
      if (stream.cancel && !stream.error) this.#publish();
      else this.follow(this.#sources);
    };
    const parameters = () => ({ namespace, pod, container, previous: this.#previous, tailLines, after: stream.latest });
    stream.run = run;
    stream.cancel = subscribe("logs", parameters, {
      onData: ({ lines }) => {
        for (const { time, text } of lines) {
          // A container's own lines keep their order, even if the clock steps back.
          const order = sortable(time ?? "");
          if (order > stream.latest) stream.latest = order;
          this.#buffer.add(stream.origin, stream.latest, text);
          this.#tailed ||= ++received >= tailLines;
        }
        update({});
      },
      onError: (error, retrying) => update({ error, cancel: retrying ? stream.cancel : undefined }),
      onEnd: () => update({ cancel: undefined }),
    });
  }

  #publish() {
    this.#timer ||= setTimeout(() => {
      this.#timer = 0;
      const streams = [...this.#streams.values()];
      this.#onChange({
        lines: this.#buffer.snapshot(),
        errors: streams.flatMap(({ error }) => error ?? []),
        open: streams.some(({ cancel }) => cancel),
        loading: streams.some(({ responded }) => !responded),
        partial: this.#tailed || this.#buffer.overflowed,
      });
    }, PUBLISH_DELAY_MS);
  }
}
