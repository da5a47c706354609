// Draws values over time. The SVG stretches to its box, and the labels are HTML, so nothing needs measuring.

import {act, h} from './dom.js'
import {GAP_MS, latest} from './history.js'
import {clock, compact} from './text.js'

const SPAN_MIN_MS = 30000
const GRID = [0, 50, 100]

/** The next round number from `value` on, whose half is round too. `base` is the step between units. */
function roundUp(value, base) {
	const unit = base ** Math.floor(Math.log(value) / Math.log(base))
	const power = unit * 10 ** Math.floor(Math.log10(value / unit))
	return power * ([1, 2, 3, 4, 6, 8].find(it => it * power >= value) ?? 10)
}

/** Maps the points into a box of 100 by 100. */
function scale(points, base, spanMin) {
	const end = points.at(-1)?.time ?? Date.now()
	const span = Math.max(spanMin, end - (points[0]?.time ?? end))
	const top = roundUp(Math.max(2, ...points.map(it => it.value * 1.05)), base)
	return {end, span, top, x: it => 100 - ((end - it.time) / span) * 100, y: it => 100 - (it.value / top) * 100}
}

function plot(points, {x, y}, grid = []) {
	const runs = []
	points.forEach((it, nth) => {
		if (it.value == null) return
		const before = points[nth - 1]
		if (before?.value == null || it.time - before.time > GAP_MS) runs.push([])
		runs.at(-1).push([x(it).toFixed(2), y(it).toFixed(2)])
	})
	const line = run => `M${run.join('L')}h0`
	const area = run => `${line(run)}V100H${run[0][0]}Z`
	return h(
		'svg',
		{viewBox: '0 0 100 100', preserveAspectRatio: 'none', 'aria-hidden': 'true'},
		grid.map(it => h('line', {x1: 0, x2: 100, y1: it, y2: it})),
		h('path.area', {d: runs.map(area).join('')}),
		h('path.line', {d: runs.map(line).join('')}),
	)
}

export const sparkline = points => h('span.sparkline', plot(points, scale(points, 1000, 1)))

/**
 * A card with a chart, or null while it would show no curve. The pointer or the arrow keys pick a sample, whose time
 * `state` remembers.
 */
export function chart(state, title, points, format = compact, base = 1000) {
	const box = scale(points, base, SPAN_MIN_MS)
	const known = points.filter(it => it.value != null)
	if (known.length < 3 || known.every(it => !it.value)) return null
	const picked = known.find(it => it.time === state.time)
	const onpointermove = act(event => {
		const {left, width} = event.currentTarget.getBoundingClientRect()
		const away = it => Math.abs(box.x(it) - ((event.clientX - left) / width) * 100)
		state.time = known.toSorted((a, b) => away(a) - away(b))[0]?.time
	})
	const onkeydown = act(event => {
		const step = {ArrowLeft: -1, ArrowRight: 1}[event.key]
		if (step) state.time = (picked ? (known[known.indexOf(picked) + step] ?? picked) : known.at(-1))?.time
	})
	const leave = act(() => (state.time = null))
	const label = `${title}: ${format(latest(points))}. The arrow keys show earlier values.`
	return h(
		'section.card',
		h(
			'header',
			h('h2', title),
			h('span.reading', picked && h('span.muted', clock(picked.time)), format(picked ? picked.value : latest(points))),
		),
		h(
			'div.chart',
			h(
				'div.y-axis',
				GRID.map(it => h('span', format((box.top * (100 - it)) / 100))),
			),
			h(
				'div.plot',
				{tabindex: 0, role: 'img', 'aria-label': label, onpointermove, onkeydown, onpointerleave: leave, onblur: leave},
				plot(points, box, GRID),
				picked && h('span.cursor', {vars: {x: `${box.x(picked)}%`, y: `${box.y(picked)}%`}}),
			),
			h(
				'div.x-axis',
				[1, 0.5, 0].map(it => h('span', clock(box.end - box.span * it))),
			),
		),
	)
}
