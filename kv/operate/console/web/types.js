// The JSON of a page. widgets.go and pages.go describe the fields.

/**
 * @typedef {{title: string, intro: string, windows?: string[], window?: string, refreshMs: number, widgets: Widget[],
 *   cluster: string, version: string, verdict: Verdict}} Page
 * @typedef {{title: string, note?: string, width?: number, error?: string, empty?: string, verdict?: Verdict,
 *   problems?: Problem[], tiles?: Tile[], chart?: Chart, table?: Table, heat?: Heat, groups?: NodeGroup[]}} Widget
 * @typedef {{tone: string, word: string, sentence: string, problems: number}} Verdict
 * @typedef {{tone: string, text: string, age?: string, reason: string, remedy: string, command: string}} Problem
 * @typedef {{label: string, value: string, sub: string, tone?: string, link: string}} Tile
 * @typedef {{unit: string, startMs: number, stepMs: number, lines: Line[]}} Chart
 * @typedef {{name: string, values: (number|null)[], colour?: string}} Line
 * @typedef {{columns: string[], rows?: Cell[][], brief?: boolean}} Table
 * @typedef {{text?: string, value?: number, style?: string, tone?: string, share?: number, sub?: string, link?: string,
 *   phases?: {name: string, text: string, share: number}[]}} Cell
 * @typedef {{startMs: number, stepMs: number, rows?: {label: string, values: number[]}[]}} Heat
 * @typedef {{pool: string, zone: string, nodes: NodeCard[]}} NodeGroup
 * @typedef {{name: string, address: string, state: Cell, facts: string, load: Cell, disk: Cell}} NodeCard
 */

/**
 * View draws one widget into its element. update returns false if there is nothing to show.
 * @typedef {{update: (widget: Widget) => boolean, close?: () => void}} View
 */

export {};
