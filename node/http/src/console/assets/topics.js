// The page that lists the topics.

import {chart, sparkline} from './chart.js'
import {action} from './dialog.js'
import {h} from './dom.js'
import {fullDiskBadge} from './health.js'
import {latest, rates, record, recordTrend} from './history.js'
import {Poll} from './poll.js'
import {MINOR, numbers, table, words} from './table.js'
import {compact, contains, distance, plural, size, total, whole} from './text.js'
import {createTopic} from './topic-actions.js'
import {badge, card, empty, filterBox, gaps, heading, input, loaded, ranking, topicLink} from './widgets.js'

export const endSeries = topic => `end of ${topic}`
export const mirrorBadge = topic => topic?.mirror_of && badge('plain', 'mirror')
const ALL = 'ends'
/** The topics in the last sample of ALL. */
let names = null

function health({offline, out_of_sync, brokers}) {
	if (offline) return badge('bad', `${whole(offline)} offline`)
	return fullDiskBadge(brokers) || (out_of_sync ? badge('warn', `${whole(out_of_sync)} out of sync`) : badge('good', 'In sync'))
}

const COLUMNS = [
	words('Topic', it => it.name, {cell: it => [topicLink(it.name), ' ', it.is_internal && badge('plain', 'internal'), mirrorBadge(it)]}),
	{title: 'State', cell: health, sort: it => `${it.offline} ${it.out_of_sync}`},
	numbers('Partitions', it => it.partitions, whole, MINOR),
	numbers('Replicas', it => it.replicas, whole, MINOR),
	numbers('Records', it => distance(it.start, it.end), whole, MINOR),
	numbers('Size', it => it.bytes, size, MINOR),
	numbers('Records/s', it => latest(rates(endSeries(it.name))), compact),
	{title: 'Trend', class: 'trend', isMinor: true, cell: it => sparkline(rates(endSeries(it.name)))},
]

export function topicsPage() {
	const state = {filter: '', showsInternal: false, sort: 'Topic'}
	const cursor = {}
	const received = ({topics}, time) => {
		topics.forEach(it => recordTrend(endSeries(it.name), time, total([it.end])))
		const own = topics.filter(it => !it.is_internal)
		// A topic that appears with its records would look like a burst.
		const before = names
		names = own.map(it => it.name).join()
		record(ALL, time, before === null || before === names ? total(own.map(it => it.end)) : null)
	}
	const poll = new Poll('topics', {received})
	const content = ({topics, missing}) => {
		const rows = topics.filter(it => (state.showsInternal || !it.is_internal) && contains(it.name, state.filter))
		const sizes = topics.filter(it => !it.is_internal).map(it => [topicLink(it.name), it.bytes])
		const tools = [
			input('Internal topics', state, 'showsInternal', {type: 'checkbox'}),
			filterBox(state, 'Filter topics', () => (state.page = 0)),
		]
		const none = state.filter
			? empty('No topic matches the filter')
			: empty('There are no topics that you may see', ['Create one with ', h('code', 'seedlog topic create NAME'), '.'])
		return [
			h('div.panels', ranking('Largest topics', sizes, size), chart(cursor, 'Records per second, all topics', rates(ALL))),
			card(
				plural(rows.length, 'topic'),
				tools,
				table(state, COLUMNS, rows, it => it.name, none),
			),
			gaps(missing),
		]
	}
	return {title: 'Topics', poll, view: () => [heading('Topics', {tools: action('Create a topic', createTopic)}), loaded(poll, content)]}
}
