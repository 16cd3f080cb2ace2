// The JSON of a page. widgets.go and pages.go describe the fields.

/**
 * @typedef {{name: string, menu: string, title: string, intro: string, windows?: string[], window?: string, refreshMs: number,
 *   notices?: string[], widgets: Widget[], operator: boolean, tenant?: string, cluster: string, version: string, verdict: Verdict}} Page
 * @typedef {{title: string, note?: string, width?: number, error?: string, stale?: boolean, keep?: boolean, empty?: string,
 *   search?: Search, tabs?: Choice[], chips?: Choice[], turn?: Choice[], legend?: Line[], verdict?: Verdict,
 *   problems?: Problem[], tiles?: Tile[], chart?: Chart, table?: Table, heat?: Heat, groups?: NodeGroup[],
 *   facts?: {label: string, value: Cell}[], commands?: {text: string, command: string}[], code?: string[], messages?: Message[]}} Widget
 * @typedef {{text: string, link: string, chosen?: boolean}} Choice
 * @typedef {{label: string, value: string, link: string}} Search
 * @typedef {{seq: string, link: string, sender: string, user?: string, timeMs: number, lines: string[], raw?: boolean,
 *   mark?: string, annotations?: string[], labels?: Choice[], quiet?: boolean, replies?: Choice}} Message
 * @typedef {{tone: string, word: string, sentence: string, problems: number}} Verdict
 * @typedef {{tone: string, text: string, age?: string, reason: string, remedy: string, command: string, links?: Choice[]}} Problem
 * @typedef {{label: string, value: string, sub: string, tone?: string, link?: string}} Tile
 * @typedef {{unit: string, startMs: number, stepMs: number, lines: Line[], style?: string,
 *   gaps?: {fromMs: number, toMs: number, text: string}[]}} Chart
 * @typedef {{name: string, values: (number|null)[], colour?: string}} Line
 * @typedef {{columns: string[], rows?: Cell[][], brief?: boolean}} Table
 * @typedef {{text?: string, value?: number, style?: string, tone?: string, share?: number, sub?: string, link?: string,
 *   phases?: {name: string, text: string, share: number}[], parts?: Cell[]}} Cell
 * @typedef {{startMs: number, stepMs: number, unit: string, rows?: HeatRow[]}} Heat
 * @typedef {{group: Choice, label: string, link?: string, values: (number|null)[]}} HeatRow
 * @typedef {{pool: string, zone: string, nodes: NodeCard[]}} NodeGroup
 * @typedef {{name: string, link: string, address: string, state: Cell, facts: string, load: Cell, disk: Cell}} NodeCard
 */

/**
 * View draws one widget into its element. update returns false if there is nothing to show.
 * @typedef {{update: (widget: Widget) => boolean, close?: () => void}} View
 */

export {};
