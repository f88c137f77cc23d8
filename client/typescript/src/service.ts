// Moves a service's writes to another client id when they meet another process's (docs/internals/client.md).

import { encodeQuestion, newQuestion, Subject } from "./answer.js";
import type { Cluster } from "./cluster.js";
import { Gate } from "./gate.js";
import { maxFaulty } from "./members.js";
import { type Signal, toAbortSignal, within } from "./signal.js";
import { type Endpoint, nameOf } from "./transport.js";
import { Turns } from "./turns.js";

// Each of the ids NAME/~1 to NAME/~255 has its own range of numbers, far above those that come from the clock. A
// look-up under the wrong id thus finds nothing, instead of another write.
const MAX_INDEX = 255;
const BASE = 3 * 2 ** 50;
const SPAN = 2 ** 42;

// A search that takes longer than these many milliseconds is given up, because the writes wait for it.
const ADVICE_PATIENCE = 2000;
const MOVE_PATIENCE = 5000;
// The pause between two searches doubles, so a name with too few ids does not spend its time on them.
const FIRST_PAUSE = 10;
const MOST_DOUBLINGS = 12;
/** After this many successes in a row, the earlier searches are forgotten. */
const CALM_WRITES = 100;
/** After these, a new id is preferred. An idle one may belong to a process that rarely writes. */
const SEARCHES_AMONG_IDLE = 3;

const idAt = (name: string, index: number) => (index > 0 ? `${name}/~${index}` : name);

/** Returns where the numbers of a service id begin, or 0 for any other id. */
export function firstNumber(client: string): number {
  const index = Number(/^[^/]*\/~([1-9]\d*)$/.exec(client)?.[1]);
  return index <= MAX_INDEX ? BASE + index * SPAN : 0;
}

/** Returns the id under which a service with the given client id has used a number. */
export function idOf(client: string, number: number): string {
  const index = Math.floor((number - BASE) / SPAN);
  return index >= 1 && index <= MAX_INDEX ? idAt(client.replace(/\/.*/s, ""), index) : client;
}

interface Destination {
  readonly client: string;
  /** Reports whether the id is proved to exist. */
  open(create: boolean, informants: Turns, signal: Signal): Promise<boolean>;
}

/** The indexes of a name's ids. */
type Advice = Record<"idle" | "existing" | "creatable", number[]>;

/** The id under which a process writes. Nobody owns an id, so the choice affects only speed. */
export class Service<W extends Destination> {
  current: W;
  /** How many the process has begun. */
  writes = 0;
  readonly #moving = new Gate(() => 1);
  readonly #informants = new Turns();
  #crowded = false;
  #searches = 0;
  #nextSearch = 0;
  #successes = 0;

  constructor(
    readonly cluster: Cluster,
    readonly home: W,
    readonly writer: (client: string) => W,
  ) {
    this.current = home;
  }

  succeed(): void {
    if (++this.#successes >= CALM_WRITES) this.#searches = 0;
  }

  /** Records a number that is proved to be lost. Writes that lose theirs together cause only one move. */
  lose(writer: W): void {
    if (writer !== this.current) return;
    this.#successes = 0;
    this.#crowded ||= performance.now() >= this.#nextSearch;
  }

  /** Leaves an id that has been retired. */
  goHome(): void {
    this.current = this.home;
  }

  /** Moves if a number has been lost. If that fails, the writes go on where they are. */
  async settle(signal: Signal): Promise<void> {
    if (!this.#crowded) return;

    // Concurrent writes share one move.
    await this.#moving.enter(signal, async () => {
      if (!this.#crowded) return;
      await within(MOVE_PATIENCE, signal, (limited) => this.#move(limited)).catch(() => undefined);
      this.#nextSearch = performance.now() + FIRST_PAUSE * 2 ** Math.min(this.#searches, MOST_DOUBLINGS);
      this.#searches++;
      this.#crowded = false;
    });
  }

  async #move(signal: Signal): Promise<void> {
    const { name, direct } = this.cluster;
    // A process with an id below its name keeps off the name itself, whose numbers a program may be choosing.
    const others = (indexes: number[]) =>
      indexes
        .filter((index) => index > 0 || this.home.client === name)
        .map((index) => idAt(name, index))
        .filter((client) => client !== this.current.client);

    const advice = await this.#agreedAdvice(signal);
    const idle = others(advice.idle);
    // An id is permanent, so a script that makes a single write must not leave one behind.
    const fresh = direct && this.writes > 1 ? others(advice.creatable) : [];
    const preferred = this.#searches < SEARCHES_AMONG_IDLE ? [idle, fresh] : [fresh, idle];
    const choices = preferred.find((ids) => ids.length > 0) ?? others(advice.existing);
    const chosen = choices[Math.floor(Math.random() * choices.length)];
    if (chosen === undefined) return;

    // Whoever has named the last id's next number may have caused the loss, and could do so after every move.
    this.#informants.useless();
    const writer = this.writer(chosen);
    if (await writer.open(direct, this.#informants, signal)) this.current = writer;
  }

  /** Returns what f+1 replicas say, so that no liar can create an id or steer processes into each other. */
  async #agreedAdvice(signal: Signal): Promise<Advice> {
    const { direct, members, enoughRefusals } = this.cluster;
    const needed = direct ? maxFaulty(members.voters) + 1 : 1;
    const askAll = (limited: Signal) => this.#askAll(direct ? enoughRefusals : 1, toAbortSignal(limited));
    const answers = await within(ADVICE_PATIENCE, signal, askAll);

    const agreed = (list: keyof Advice) =>
      Array.from({ length: MAX_INDEX + 1 }, (_, index) => index).filter(
        (index) => answers.filter((advice) => advice[list].includes(index)).length >= needed,
      );
    return { idle: agreed("idle"), existing: agreed("existing"), creatable: agreed("creatable") };
  }

  #askAll(enough: number, signal: AbortSignal): Promise<Advice[]> {
    // A replica counts once, even if it has two addresses.
    const answers = new Map<string, Advice>();
    return new Promise((resolve) => {
      const finish = () => resolve([...answers.values()]);
      const calls = this.cluster.endpoints.map(async (endpoint) => {
        answers.set(nameOf(endpoint), await this.#ask(endpoint, signal));
        if (answers.size >= enough) finish();
      });

      // Whatever one endpoint manages to cause, the others still count.
      void Promise.allSettled(calls).then(finish);
      signal.addEventListener("abort", finish);
    });
  }

  async #ask(endpoint: Endpoint, signal: AbortSignal): Promise<Advice> {
    const { cluster } = this;
    const question = newQuestion(Subject.PROGRESS, idAt(cluster.name, 1));
    const body = await encodeQuestion(question, cluster.members.cluster, cluster.options.key);
    const response = await cluster.post(endpoint, "/v1/prove", { ...body, own: cluster.direct }, signal);

    const ids = response.message("service_ids");
    const idle = ids.uints("idle");
    const creatable = [ids.uint("creatable")].filter((index) => index > 0);
    return { idle, existing: [...idle, ...ids.uints("busy")], creatable };
  }
}
