// The page of one partition: how far each replica is, and what holds back its consumers.

import {isDenied} from './api.js'
import {h} from './dom.js'
import {troubleBadge} from './health.js'
import {roleName, roleOf} from './map.js'
import {Poll} from './poll.js'
import {minor, numbers, table} from './table.js'
import {brokerNames, capital, whole} from './text.js'
import {badge, brokerLink, card, failure, gaps, heading, href, loaded, stats} from './widgets.js'

const TONES = {leader: 'info', follower: 'good', behind: 'warn', offline: 'bad'}

function problem({id, error, disk_fault}) {
	if (error) return isDenied(error) ? 'Its offsets are denied' : capital(error.message)
	return disk_fault && `Broker ${id} ${disk_fault}`
}

function transactionFinding({first_offset, producer_id, id}, topic) {
	const who =
		id == null
			? [`producer id ${producer_id}. `, h('a', {href: href('transactions', {filter: topic})}, 'Transactions'), ' tells whether it hangs']
			: ['the transaction ', h('a.name', {href: href('transactions', {filter: id})}, id)]
	return h(
		'li',
		badge('warn', 'Last stable offset'),
		h('span', `Consumers with read_committed wait at offset ${whole(first_offset)} for `, who),
	)
}

function reasonsCard({reasons, transaction, trouble, missing}, topic) {
	return card(
		'What holds it back',
		!trouble && reasons?.length > 0 && h('span.muted.minor', 'Under writes, a replica is often a few records behind'),
		!reasons && failure(missing.reasons),
		h(
			'ul.findings',
			reasons?.length === 0 && h('li', badge('good', 'High watermark'), h('span', 'All that was appended is committed')),
			reasons?.map(it => h('li', badge('warn', 'High watermark'), h('span', it.startsWith('min.') ? it : capital(it)))),
			transaction && transactionFinding(transaction, topic),
		),
	)
}

export function partitionPage(query) {
	const [topic, index] = [query.get('topic') ?? '', query.get('index')]
	const [name, state] = [`${topic}/${index}`, {}]
	const poll = new Poll('partition', {query: () => ({topic, index})})
	const content = data => {
		const columns = [
			{title: 'Broker', cell: it => h('strong', brokerLink(it.id))},
			{title: 'Role', cell: it => [badge(TONES[roleOf(data, it.id)], roleName(data, it.id)), h('small.muted', problem(it))]},
			minor('High watermark', 'high_watermark'),
			numbers('Synced', 'synced'),
			numbers('Log end', 'end'),
		]
		return [
			stats(
				['Leader', data.leader == null ? 'None' : `Broker ${data.leader}`, `epoch ${whole(data.epoch)}`, data.leader == null && 'bad'],
				['In sync', `${data.isr.length} of ${data.replicas.length}`, data.isr.length > 0 && brokerNames(data.isr)],
				['Eligible leaders', data.elr.length ? capital(brokerNames(data.elr)) : 'None', 'outside the ISR'],
				['High watermark', whole(data.statuses.find(it => it.id === data.leader)?.high_watermark), 'by the leader'],
			),
			reasonsCard(data, topic),
			card('Replicas', null, table(state, columns, data.statuses, 'id')),
			gaps(data.missing, ['reasons']),
		]
	}
	const parent = [
		['Topics', href('topics')],
		[topic, href('topic', {name: topic, tab: 'partitions'})],
	]
	const view = () => [heading(name, {parent, beside: poll.data && troubleBadge(poll.data.trouble)}), loaded(poll, content)]
	return {title: name, poll, view}
}
