// The page of the open transactions.

import {action, admin, openDialog} from './dialog.js'
import {h} from './dom.js'
import {Poll} from './poll.js'
import {MINOR, numbers, table, words} from './table.js'
import {duration, plural} from './text.js'
import {
	badge,
	brokerLink,
	card,
	empty,
	filterBox,
	gaps,
	heading,
	leftOutNotice,
	loaded,
	meter,
	partitionLink,
	some,
	unknownList,
} from './widgets.js'

const used = it => it.age_ms / it.timeout_ms

const abort = ({id}) =>
	openDialog({
		title: `Abort the transaction of ${id}`,
		button: 'Abort',
		confirm: id,
		content: () => h('p', 'This fences the producer. Consumers with read_committed skip what it has not committed.'),
		run: () => admin('transactions:abort', {transactional_id: id}).then(() => `Aborted the transaction of ${id}`),
	})

const COLUMNS = [
	words('Transactional id', it => it.id, {class: 'name'}),
	words('State', it => it.state, {isMinor: true, cell: it => badge(it.state === 'Ongoing' ? 'info' : 'warn', it.state)}),
	{title: 'Partitions', cell: it => some(it.partitions.map(partitionLink), 8, it.partition_count)},
	numbers('Producer id', it => it.producer_id, String, MINOR),
	numbers('Epoch', it => it.epoch, String, MINOR),
	numbers('Coordinator', it => it.coordinator, brokerLink, MINOR),
	numbers('Open for', it => it.age_ms, duration),
	numbers('Timeout', it => it.timeout_ms, duration, MINOR),
	{title: 'Time used', class: 'trend', isMinor: true, cell: it => meter(used(it), used(it) > 0.75 && 'warn')},
	{isNumber: true, cell: it => it.state === 'Ongoing' && action('Abort', () => abort(it), `Abort ${it.id}`)},
]

export function transactionsPage(query) {
	const state = {filter: query.get('filter') ?? '', sort: 'Open for', isDescending: true}
	const poll = new Poll('transactions', {query: () => ({filter: state.filter})})
	const refilter = () => {
		state.page = 0
		poll.soon()
	}
	const content = ({transactions, left_out, missing}) => {
		const unknown = !transactions.length && unknownList(missing.transactions)
		const none = state.filter
			? empty('No open transaction matches the filter')
			: empty('No transaction that you may see is open', 'An open transaction holds back read_committed consumers in its partitions.')
		return [
			gaps(missing),
			card(
				unknown ? 'Open transactions' : plural(transactions.length + left_out, 'open transaction'),
				filterBox(state, 'Filter ids', refilter),
				leftOutNotice(transactions.length, left_out),
				table(state, COLUMNS, transactions, it => it.id, unknown || none),
			),
		]
	}
	return {title: 'Transactions', poll, view: () => [heading('Transactions'), loaded(poll, content)]}
}
