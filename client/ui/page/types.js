// The formats of the server's responses. The Go types of the same names document the fields.

/**
 * @typedef {"good" | "info" | "warning" | "bad"} Level
 * @typedef {{level: Level, text: string, quote?: string}} Problem
 * @typedef {{epoch: number, view: number, primary: number}} Position
 * @typedef {{time: string, throughput: number | null, latency: number | null}} Sample
 * @typedef {{time: string, level: Level, text: string, viewChange: boolean}} Entry
 * @typedef {{
 *   id: string, changes: string[], approvals: string[], needed: number, expires: string, program: boolean,
 * }} Proposal
 * @typedef {{batch: number, result: string, refused: boolean}} Submission
 */

/**
 * @typedef {Position & {
 *   executed: number, lag: number, pending: number, checkpoint: number, links: number, peers: number,
 *   roundTrip: number, version: string, differs: boolean,
 *   state: number, stateLimit: number, disk: number, diskFree: number,
 * }} Claim
 * @typedef {{
 *   index: number, address: string, owner: string, votes: boolean, state: string, process: string, claim: Claim | null,
 *   lying: boolean, caught: boolean,
 * }} ReplicaView
 */

/**
 * @typedef {{
 *   cluster: string, application: string, client: string, keys: boolean, demo: boolean, earlyCommit: boolean,
 *   unnamed: boolean, verdict: Problem, problems: Problem[], consequences: Problem[], accusations: boolean,
 *   position: Position | null, executed: number | null, latest: number | null,
 *   voters: number, quorum: number, tolerated: number, replicas: ReplicaView[],
 *   proposals: {open: Proposal[], known: boolean}, samples: Sample[], journal: Entry[], program: string | null,
 *   yours: LogLine[],
 * }} Overview
 */

/**
 * @typedef {{
 *   batch: number, index: number, time: string, client: string, op: string, result: string, notice?: string,
 *   refused?: true, yours?: true,
 * }} LogLine
 */

/**
 * Times are in microseconds from the beginning of the diagram.
 * @typedef {{id: number, role: string, silent: boolean}} Lane
 * @typedef {"unsent" | "unreceived" | "backwards"} Doubt
 * @typedef {{kind: string, from: number, to: number, start: number, end: number, doubt?: Doubt, false?: true}} Arrow
 * @typedef {{kind: string, lane: number, at: number, text: string}} Mark
 * @typedef {{kind: string, name: string, start: number, end: number, text: string}} Phase
 * @typedef {{
 *   title: string, summary: string, batch: number, partial: boolean,
 *   lanes: Lane[], arrows: Arrow[], marks: Mark[], phases: Phase[], notes: string[],
 * }} Diagram
 */

export {};
