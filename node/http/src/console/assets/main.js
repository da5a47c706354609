// Shows the page that the address names, below the top bar.
//
// A page is a function of the address's query. It returns a `title`, a `poll` for its data and a `view`, and optionally
// `show` for a change of its query, `refresh` for after an action, and `close`.

import {accessPage} from './access.js'
import {logOut, session} from './api.js'
import {brokerPage} from './broker.js'
import {clusterPage} from './cluster.js'
import {closeDialog, dialogView, showDialog} from './dialog.js'
import {focusSoon, h, mount, redraw} from './dom.js'
import {groupPage} from './group.js'
import {groupsPage} from './groups.js'
import {brokersBadge, cluster} from './health.js'
import {loginForm} from './login.js'
import {partitionPage} from './partition.js'
import {schemaPage, schemasPage, subjectPage} from './schemas.js'
import {clock, escapeHidden} from './text.js'
import {topicPage} from './topic.js'
import {topicsPage} from './topics.js'
import {transactionsPage} from './transactions.js'
import {empty, heading, href} from './widgets.js'

const SECTIONS = ['Cluster', 'Topics', 'Groups', 'Transactions', 'Schemas', 'Access']
const PAGES = new Map([
	['cluster', ['Cluster', clusterPage]],
	['broker', ['Cluster', brokerPage]],
	['topics', ['Topics', topicsPage]],
	['topic', ['Topics', topicPage]],
	['partition', ['Topics', partitionPage]],
	['groups', ['Groups', groupsPage]],
	['group', ['Groups', groupPage]],
	['transactions', ['Transactions', transactionsPage]],
	['schemas', ['Schemas', schemasPage]],
	['schema', ['Schemas', schemaPage]],
	['subject', ['Schemas', subjectPage]],
	['access', ['Access', accessPage]],
])
const notFoundPage = () => ({
	title: 'Not found',
	view: () => [heading('Not found'), h('section.card', empty('The console has no such page'))],
})

let current = null

function closePage() {
	closeDialog()
	current?.page.poll?.stop()
	current?.page.close?.()
	current = null
}

function navigate() {
	if (session.refusal) return
	const [, name, search] = location.hash.match(/^#?\/?([^?]*)\??(.*)$/s)
	const query = new URLSearchParams(search)
	// The tabs and searches of a topic share its state.
	const id = JSON.stringify([name, name === 'topic' ? query.get('name') : search])
	if (id !== current?.id) {
		if (current) focusSoon('h1')
		closePage()
		const [section, open] = PAGES.get(name || 'cluster') ?? [null, notFoundPage]
		current = {id, section, page: open(query)}
		current.page.poll?.start()
		document.title = `${escapeHidden(current.page.title)} · Seedlog`
		scrollTo(0, 0)
	}
	current.page.show?.(query)
	redraw()
}

function start() {
	cluster.start()
	navigate()
}

function toggleTheme() {
	const {dataset} = document.documentElement
	const isDark = dataset.theme ? dataset.theme === 'dark' : matchMedia('(prefers-color-scheme: dark)').matches
	dataset.theme = isDark ? 'light' : 'dark'
	localStorage.setItem('theme', dataset.theme)
}

function topBar() {
	const link = it => h('a', {href: href(it.toLowerCase()), 'aria-current': it === current.section && 'page'}, it)
	const principal = cluster.data?.principal
	return h(
		'header.top',
		h(
			'div',
			h('a.brand', {href: href('cluster')}, h('img', {src: 'icon.svg', alt: ''}), 'Seedlog'),
			h('nav.tabs', {'aria-label': 'Sections'}, SECTIONS.filter(it => it !== 'Schemas' || cluster.data?.has_registry).map(link)),
			h(
				'div.tools',
				brokersBadge(),
				principal !== 'User:ANONYMOUS' && h('span.muted.minor', principal),
				session.hasLogin && h('button.quiet', {onclick: logOut}, 'Log out'),
				h('button.quiet.theme', {onclick: toggleTheme, title: 'Light or dark', 'aria-label': 'Switch between light and dark'}),
			),
		),
	)
}

function view() {
	if (session.refusal) {
		if (current) focusSoon('input')
		closePage()
		cluster.stop()
		cluster.data = cluster.error = null
		return loginForm(start)
	}
	const {data} = cluster
	const time = current.page.poll?.time
	return [
		topBar(),
		h('main.stack', {key: current.id}, current.page.view()),
		h(
			'footer.bottom',
			data && `Seedlog ${data.version} · served by broker ${data.node}`,
			time && ` · updated ${clock(time)}`,
			data?.has_admin === false && ' · actions need the listener option admin',
		),
		dialogView(current.page.poll, () => {
			current?.page.poll?.start()
			current?.page.refresh?.()
		}),
	]
}

addEventListener('hashchange', navigate)
// A double click or a held key would submit a form twice.
addEventListener('click', event => event.detail > 1 && event.target.closest('form button') && event.preventDefault())
addEventListener('keydown', event => {
	if (event.repeat && event.key === 'Enter' && !event.target.matches('textarea')) event.preventDefault()
	const filter = document.querySelector('.filter')
	if (event.key !== '/' || !filter || event.target.matches('input, textarea, select, dialog *')) return
	event.preventDefault()
	filter.focus()
})
try {
	document.documentElement.dataset.theme = localStorage.getItem('theme') ?? ''
} catch {
	// A browser that blocks storage follows the system's theme.
}
start()
mount(document.getElementById('app'), view, showDialog)
