// The card that lists the configs of a topic or a broker.

import {action} from './dialog.js'
import {h} from './dom.js'
import {table, words} from './table.js'
import {UNKNOWN, contains, duration, size} from './text.js'
import {badge, card, empty, failure, filterBox, inAddress, muted} from './widgets.js'

/** A config's value in a readable unit, if it has one. */
function inUnits({name, value}) {
	if (!(Number(value) >= 1024) || Number(value) > Number.MAX_SAFE_INTEGER) return null
	return name.endsWith('.ms') ? duration(Number(value)) : name.endsWith('.bytes') ? size(Number(value)) : null
}

/** Returns the card's view. With `edit`, each config that can change has a button. */
export function configsCard(edit) {
	const state = inAddress({})
	const columns = [
		words('Name', 'name', {class: 'mono name', cell: it => h('span', {title: it.documentation}, it.name)}),
		{title: 'Value', cell: it => [h('span.mono.name', it.value ?? UNKNOWN), ' ', inUnits(it) && muted(`(${inUnits(it)})`)]},
		words('Source', 'source', {isMinor: true, cell: it => (it.source === 'default' ? muted('default') : badge('info', it.source))}),
		{isNumber: true, cell: it => edit && !it.is_read_only && action('Edit', () => edit(it), `Edit ${it.name}`)},
	]
	return ({configs, missing}) => {
		if (!configs) return card('Configs', null, failure(missing.configs))
		const rows = configs.filter(it => contains(it.name, state.filter))
		rows.sort((a, b) => (a.source === 'default') - (b.source === 'default'))
		return card('Configs', filterBox(state, 'Filter configs'), table(state, columns, rows, 'name', empty('No config matches the filter')))
	}
}
