// The page that lists the consumer groups.

import { sparkline } from './chart.js';
import { h } from './dom.js';
import { recordTrend, samples } from './history.js';
import { Poll } from './poll.js';
import { MINOR, numbers, table, words } from './table.js';
import { plural, whole } from './text.js';
import {
  badge,
  card,
  empty,
  filterBox,
  gaps,
  heading,
  href,
  leftOutNotice,
  loaded,
  some,
  topicLink,
} from './widgets.js';

export const lagSeries = (group) => `lag of ${group}`;
/** An id may be empty, or only spaces. */
export const groupTitle = (id) => (id.trim() ? id : id ? `"${id}"` : 'empty id');
export const groupName = (id) => (id ? groupTitle(id) : h('i', groupTitle(id)));
export const stateBadge = (state) => badge({ Stable: 'good', Empty: 'plain' }[state] ?? 'warn', state);

const COLUMNS = [
  words('Group', (it) => it.id, {
    cell: ({ id }) => h('a.name', { href: href('group', { id }) }, groupName(id)),
  }),
  words('State', (it) => it.state, { cell: (it) => stateBadge(it.state) }),
  words('Protocol', (it) => it.protocol, MINOR),
  { title: 'Topics', isMinor: true, cell: (it) => some(it.topics.slice(0, 3).map(topicLink), 3, it.topics.length) },
  numbers('Members', (it) => it.member_count, whole, MINOR),
  numbers('Lag', (it) => it.lag),
  { title: 'Trend', class: 'trend', isMinor: true, cell: (it) => sparkline(samples(lagSeries(it.id))) },
];

export function groupsPage() {
  const state = { filter: '', sort: 'Group' };
  const received = ({ groups }, time) => groups.forEach((it) => recordTrend(lagSeries(it.id), time, it.lag));
  const poll = new Poll('groups', { query: () => ({ filter: state.filter }), received });
  const refilter = () => {
    state.page = 0;
    poll.soon();
  };
  const content = ({ groups, left_out, missing }) => {
    const none = state.filter
      ? empty('No group matches the filter')
      : empty('There are no groups that you may see', [
          'Start one with ',
          h('code', 'seedlog consume TOPIC --group NAME'),
          '.',
        ]);
    return [
      gaps(missing),
      card(
        plural(groups.length + left_out, 'group'),
        filterBox(state, 'Filter groups', refilter),
        leftOutNotice(groups.length, left_out),
        table(state, COLUMNS, groups, (it) => it.id, none),
      ),
    ];
  };
  return { title: 'Groups', poll, view: () => [heading('Groups'), loaded(poll, content)] };
}
