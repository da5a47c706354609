// The page that lists the topics.

import {chart, sparkline} from './chart.js'
import {action} from './dialog.js'
import {h} from './dom.js'
import {fullDiskBadge, troubleBadge, troubleRank, worstOf} from './health.js'
import {latest, rates, record, recordTrend} from './history.js'
import {Poll} from './poll.js'
import {minor, numbers, table, words} from './table.js'
import {compact, contains, distance, plural, size, total} from './text.js'
import {createTopic} from './topic-actions.js'
import {badge, card, checkbox, empty, filterBox, gaps, heading, inAddress, loaded, ranking, topicLink} from './widgets.js'

export const endSeries = topic => `end of ${topic}`
export const mirrorBadge = topic => topic?.mirror_of && badge('plain', 'mirror')
const ALL = 'ends'
/** The topics in the last sample of ALL. */
let names = null

const stored = topic => Math.max(topic.bytes, topic.archived_bytes)
const worst = topic => worstOf(Object.keys(topic.troubles))
const health = it => (worst(it) !== 'offline' && fullDiskBadge(it.brokers)) || troubleBadge(worst(it), it.troubles[worst(it)])

const COLUMNS = [
	words('Topic', 'name', {cell: it => [topicLink(it.name), ' ', it.is_internal && badge('plain', 'internal'), mirrorBadge(it)]}),
	{title: 'State', cell: health, sort: it => String(troubleRank(worst(it)) + 1)},
	minor('Partitions', 'partitions'),
	minor('Replicas', 'replicas'),
	minor('Records', it => distance(it.start, it.end)),
	{
		...minor('Size', stored),
		cell: it => [size(it.bytes), it.archived_bytes != null && [' on disk', h('small.muted', `${size(it.archived_bytes)} archived`)]],
	},
	numbers('Records/s', it => latest(rates(endSeries(it.name))), compact),
	{title: 'Trend', class: 'trend', isMinor: true, cell: it => sparkline(rates(endSeries(it.name)))},
]

export function topicsPage() {
	const state = inAddress({sort: 'Topic'}, {filter: '', internal: ''})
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
		const rows = topics.filter(it => (state.internal || !it.is_internal) && contains(it.name, state.filter))
		const sizes = topics.filter(it => !it.is_internal).map(it => [topicLink(it.name), stored(it)])
		const tools = [checkbox('Internal topics', state, 'internal'), filterBox(state, 'Filter topics')]
		const none = state.filter
			? empty('No topic matches the filter')
			: empty('There are no topics that you may see', ['Create one with ', h('code', 'seedlog topic create NAME'), '.'])
		return [
			h('div.panels', ranking('Largest topics', sizes, size), chart(cursor, 'Records per second, all topics', rates(ALL))),
			card(plural(rows.length, 'topic'), tools, table(state, COLUMNS, rows, 'name', none)),
			gaps(missing),
		]
	}
	return {title: 'Topics', poll, view: () => [heading('Topics', {tools: action('Create a topic', createTopic)}), loaded(poll, content)]}
}
