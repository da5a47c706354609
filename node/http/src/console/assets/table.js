// A table that sorts and pages its rows.

import {act, h} from './dom.js'
import {whole} from './text.js'
import {button} from './widgets.js'

const PAGE_SIZE = 50
const COLLATOR = new Intl.Collator('en', {numeric: true})

/** Shows which rows are on this page. `turn` gets the number of another page. */
export function pager(page, pageSize, count, turn) {
	if (count <= pageSize) return null
	const last = Math.ceil(count / pageSize) - 1
	// A disabled button would lose the focus.
	const go = (text, to) => button(text, () => turn(to), {'aria-disabled': String(to === page)})
	return h(
		'footer.pager',
		h('span.muted', `${whole(page * pageSize + 1)}–${whole(Math.min(count, (page + 1) * pageSize))} of ${whole(count)}`),
		go('First', 0),
		go('Previous', Math.max(0, page - 1)),
		go('Next', Math.min(last, page + 1)),
		go('Last', last),
	)
}

function sorted(rows, column, isDescending) {
	if (!column) return rows
	const compare = (a, b) => (column.isNumber ? Number(a ?? -1) - Number(b ?? -1) : COLLATOR.compare(a, b))
	const pairs = rows.map(row => [column.sort(row), row])
	return pairs.sort(([a], [b]) => (isDescending ? compare(b, a) : compare(a, b))).map(([, row]) => row)
}

const classOf = column => [column.isNumber && 'number', column.isMinor && 'minor', column.class].filter(Boolean).join(' ')

function header(state, column) {
	const isSorted = column.sort && state.sort === column.title
	const onclick = act(() => {
		Object.assign(state, {sort: column.title, isDescending: isSorted ? !state.isDescending : column.isNumber, page: 0})
	})
	const order = isSorted && (state.isDescending ? 'descending' : 'ascending')
	return h(
		'th',
		{scope: 'col', class: classOf(column), 'aria-sort': order},
		column.sort ? h('button', {onclick}, column.title) : (column.title ?? h('span', {'aria-label': 'Actions'})),
	)
}

/**
 * `state` remembers the order and the page. A column has a `title`, a function `cell`, and optionally a function
 * `sort`. `isNumber` aligns it right, and `isMinor` hides it in a narrow window. `key` identifies a row.
 */
export function table(state, columns, rows, key, whenEmpty) {
	if (!rows.length) return whenEmpty
	const page = Math.min(state.page ?? 0, Math.ceil(rows.length / PAGE_SIZE) - 1)
	const all = sorted(
		rows,
		columns.find(it => it.sort && it.title === state.sort),
		state.isDescending,
	)
	const row = it =>
		h(
			'tr',
			{key: getter(key)(it)},
			columns.map(column => h('td', {class: classOf(column)}, column.cell(it))),
		)
	return [
		h(
			'div.scroll',
			h(
				'table',
				h(
					'thead',
					h(
						'tr',
						columns.map(it => header(state, it)),
					),
				),
				h('tbody', all.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE).map(row)),
			),
		),
		pager(page, PAGE_SIZE, rows.length, to => (state.page = to)),
	]
}

/** A row's value is a function of it, or the name of its field. */
const getter = value => (typeof value === 'string' ? it => it[value] : value)

/** A column of numbers that can be sorted. */
export function numbers(title, value, format = whole, more) {
	const sort = getter(value)
	return {title, isNumber: true, sort, cell: it => format(sort(it)), ...more}
}

/** A column of text that can be sorted. */
export const words = (title, value, more) => ({title, sort: getter(value), cell: getter(value), ...more})

export const MINOR = {isMinor: true}

/** A column of numbers that a narrow window hides. */
export const minor = (title, value, format) => numbers(title, value, format, MINOR)
