// Shows the lines that differ between two texts.

import {h} from './dom.js'

const CONTEXT = 3
/** A longer change may also mark some equal lines. */
const CHANGE_MAX = 400

/** How many lines of each text come before the next two that are equal. */
function lengths(from, to, at) {
	for (let sum = 1; sum < CHANGE_MAX; sum++)
		for (let removed = 0; removed <= sum; removed++)
			if ([0, 1].every(it => from[at.from + removed + it] === to[at.to + sum - removed + it])) return [removed, sum - removed]
	return [CHANGE_MAX, CHANGE_MAX]
}

export function changes(from, to) {
	const [lines, at] = [[], {from: 0, to: 0}]
	while (at.from < from.length || at.to < to.length) {
		const isEqual = from[at.from] === to[at.to]
		const [removed, added] = isEqual ? [1, 1] : lengths(from, to, at)
		for (const text of from.slice(at.from, (at.from += removed))) lines.push(isEqual ? [null, `  ${text}`] : ['bad', `- ${text}`])
		for (const text of to.slice(at.to, (at.to += added))) if (!isEqual) lines.push(['good', `+ ${text}`])
	}
	const isShown = nth => lines.slice(Math.max(0, nth - CONTEXT), nth + CONTEXT + 1).some(([tone]) => tone)
	const view = ([tone, text], nth) => (isShown(nth) ? h('div.token', {class: tone}, text) : nth && isShown(nth - 1) ? h('div', '…') : [])
	return lines.some(([tone]) => tone) ? lines.map(view) : 'The schemas are equal.'
}
