// The tab that follows a topic. It reads server-sent events through fetch(), because EventSource cannot log in.

import { request, topicPath } from './api.js';
import { act, bind, h, redraw } from './dom.js';
import {
  PARTITIONS_MAX,
  chosen,
  decodeRecord,
  fitting,
  partitionBox,
  partitionsNotice,
  passes,
  recordList,
} from './record-list.js';
import { plural, whole } from './text.js';
import { badge, empty, failure, field, filterBox, muted, notice } from './widgets.js';

const KEPT_MAX = 100;
const RETRY_MS = 1000;
const RETRIABLE = [429, 50003];
/** A busy topic is drawn no more often than this. */
const DRAW_MS = 200;
const STATES = {
  connecting: ['warn', 'Connecting'],
  live: ['good', 'Live'],
  paused: ['plain', 'Paused'],
  failed: ['bad', 'Stopped'],
};

/** Yields the events of each chunk, as objects with the fields `event`, `data` and `id`. */
async function* events(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  const fields = (block) =>
    Object.fromEntries(block.split('\n').map((it) => [it.split(':', 1)[0], it.slice(it.indexOf(':') + 2)]));
  let rest = '';
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const blocks = (rest + chunk.value).split('\n\n');
    rest = blocks.pop();
    yield blocks.map(fields);
  }
}

/** After a truncation, new records take the offsets of the lost ones. */
function noteGap(tail, gap) {
  tail.gap = gap;
  if (gap.to >= gap.from) return;
  tail.offsets[gap.partition] = gap.to - 1;
  tail.records = tail.records.filter((it) => it.partition !== gap.partition || it.offset < gap.to);
}

let timer = null;

function drawSoon() {
  timer ??= setTimeout(() => {
    timer = null;
    redraw();
  }, DRAW_MS);
}

function take(it, { event, data, id }) {
  if (event === 'failure') throw { ...JSON.parse(data), isFinal: !RETRIABLE.includes(JSON.parse(data).error_code) };
  if (event === 'gap') noteGap(it, JSON.parse(data));
  else if (data) {
    const record = JSON.parse(data);
    // A stream that resumes may repeat its last records.
    if (record.offset > (it.offsets[record.partition] ?? -1)) {
      it.offsets[record.partition] = record.offset;
      it.count++;
      const decoded = decodeRecord(record);
      if (passes(decoded, it.form.filter)) it.records = fitting([decoded, ...it.records], KEPT_MAX);
    }
  }
  it.lastId = id ?? it.lastId;
}

async function follow(it) {
  const { signal } = (it.abort = new AbortController());
  while (!signal.aborted) {
    it.state = 'connecting';
    try {
      const headers = it.lastId ? { 'Last-Event-ID': it.lastId } : {};
      const response = await request(
        `${topicPath(it.topic)}/events`,
        { format: 'binary', partitions: it.indexes },
        { headers, signal },
      );
      Object.assign(it, { state: 'live', error: null });
      for await (const some of events(response)) {
        some.forEach((event) => take(it, event));
        drawSoon();
      }
    } catch (error) {
      if (signal.aborted) return;
      it.error = error;
      if (error.isFinal || (error.status < 500 && error.status !== 429)) it.abort.abort();
    }
    it.state = signal.aborted ? 'failed' : 'connecting';
    redraw();
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

export function tailTab(topic, partitions) {
  const form = { partition: '', filter: '' };
  let tail = null;

  function open() {
    close();
    const all = partitions();
    const first = chosen(all, '')
      .map((it) => it.index)
      .join();
    const indexes = form.partition || (all.length > PARTITIONS_MAX ? first : null);
    tail = { topic, form, indexes, records: [], offsets: {}, count: 0 };
    follow(tail);
  }

  function close() {
    tail?.abort.abort();
    if (tail) tail.state = 'paused';
  }

  function results() {
    const shown = tail.records.filter((it) => passes(it, form.filter));
    if (shown.length) return [tail.error && notice('warn', tail.error.message), recordList(shown)];
    if (tail.error) return failure(tail.error);
    return empty(
      form.filter ? 'No new record matches the filter yet' : 'Waiting for records',
      'New records appear here once they are committed.',
    );
  }

  function view(data) {
    const { state, count, gap } = tail;
    const toggle = { paused: ['Resume', () => follow(tail)], failed: ['Start again', open] }[state] ?? ['Pause', close];
    return h(
      'section.card',
      h(
        'div.controls',
        field('Partition', partitionBox({ ...bind(form, 'partition'), onchange: act(open) }, data.partitions.length)),
        field('Filter', filterBox(form, 'Text in a key, value or header')),
        h('button', { onclick: act(toggle[1]) }, toggle[0]),
        h('span.tools', muted(`${plural(count, 'record')} received`), badge(...STATES[state])),
      ),
      partitionsNotice(form.partition, data.partitions.length),
      gap &&
        notice(
          'warn',
          `Partition ${gap.partition} no longer has offset ${whole(gap.from)}, so the tail went on at ${whole(gap.to)}.`,
        ),
      results(),
    );
  }
  return { open, close, view };
}
