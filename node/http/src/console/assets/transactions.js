// The page of the open transactions.

import {action, admin, openDialog} from './dialog.js'
import {h} from './dom.js'
import {Poll} from './poll.js'
import {minor, numbers, table, words} from './table.js'
import {duration, plural} from './text.js'
import {
	badge,
	brokerLink,
	card,
	empty,
	filterBox,
	gaps,
	heading,
	inAddress,
	leftOutNotice,
	loaded,
	meter,
	muted,
	partitionLink,
	some,
	unknownList,
} from './widgets.js'

const used = it => it.age_ms / it.timeout_ms

const abort = (name, text, body) =>
	action(
		'Abort',
		() =>
			openDialog({
				title: `Abort the transaction of ${name}`,
				button: 'Abort',
				confirm: name,
				content: () => h('p', `${text} Consumers with read_committed skip what it has not committed.`),
				run: () => admin('transactions:abort', body).then(() => `Aborted the transaction of ${name}`),
			}),
		`Abort ${name}`,
	)

const HANGING = [
	{title: 'Partition', cell: partitionLink},
	numbers('Producer id', 'producer_id', String),
	numbers('First offset', 'first_offset'),
	{
		isNumber: true,
		cell: ({topic, index, first_offset}) =>
			abort(`${topic}/${index}`, `It begins at offset ${first_offset}.`, {hanging: {topic_name: topic, partition_id: index, first_offset}}),
	},
]

const COLUMNS = [
	words('Transactional id', 'id', {class: 'name'}),
	words('State', 'state', {isMinor: true, cell: it => badge(it.state === 'Ongoing' ? 'info' : 'warn', it.state)}),
	{title: 'Partitions', cell: it => some(it.partitions.map(partitionLink), 8, it.partition_count)},
	minor('Producer id', 'producer_id', String),
	minor('Epoch', 'epoch', String),
	minor('Coordinator', 'coordinator', brokerLink),
	numbers('Open for', 'age_ms', duration),
	minor('Timeout', 'timeout_ms', duration),
	{title: 'Time used', class: 'trend', isMinor: true, cell: it => meter(used(it), used(it) > 0.75 && 'warn')},
	{
		isNumber: true,
		cell: it =>
			it.state === 'Ongoing' && abort(it.id, 'This fences the producer.', {transactional_id: it.id, start_time_ms: it.start_time_ms}),
	},
]

export function transactionsPage() {
	const state = inAddress({sort: 'Open for', isDescending: true})
	const ofHanging = {}
	const poll = new Poll('transactions', {query: () => ({filter: state.filter})})
	const content = ({transactions, left_out, hanging, unjudged, missing}) => {
		const unknown = !transactions.length && unknownList(missing.transactions)
		const none = state.filter
			? empty('No open transaction matches the filter')
			: empty(
					`No ${hanging.length ? 'other ' : ''}transaction that you may see is open`,
					'An open transaction holds back read_committed consumers in its partitions.',
				)
		return [
			gaps(missing),
			hanging.length > 0 &&
				card(
					plural(hanging.length, 'hanging transaction'),
					muted('No coordinator will end these.', unjudged > 0 && ' More may follow.'),
					table(ofHanging, HANGING, hanging, JSON.stringify),
				),
			card(
				unknown ? 'Open transactions' : plural(transactions.length + left_out, 'open transaction'),
				filterBox(state, 'Filter ids', () => poll.soon()),
				leftOutNotice(transactions.length, left_out),
				table(state, COLUMNS, transactions, 'id', unknown || none),
			),
		]
	}
	return {title: 'Transactions', poll, view: () => [heading('Transactions'), loaded(poll, content)]}
}
