// The form that sends one record. It is the only change that the console makes.

import { json, topicPath } from './api.js';
import { toBase64 } from './bytes.js';
import { act, bind, h, redraw } from './dom.js';
import { capital, whole } from './text.js';
import { card, field } from './widgets.js';

function parseHeader(line) {
  const colon = line.indexOf(':');
  if (colon < 1) throw { message: 'write each header as name: value' };
  return { name: line.slice(0, colon).trim(), value: toBase64(line.slice(colon + 1).trimStart()) };
}

const recordOf = (form) => ({
  key: form.key ? toBase64(form.key) : null,
  value: form.isNull ? null : toBase64(form.value),
  partition: form.partition ? Number(form.partition) : null,
  headers: form.headers
    .split('\n')
    .filter((it) => it.trim())
    .map(parseHeader),
});

/** Returns the form's view, which takes the number of partitions. */
export function sendForm(topic) {
  const form = { key: '', value: '', headers: '', partition: '', isNull: false };
  let [outcome, isBusy] = [null, false];

  async function send() {
    if (isBusy) return;
    [outcome, isBusy] = [['muted', 'Sending…'], true];
    try {
      const headers = { 'Content-Type': 'application/vnd.kafka.binary.v2+json' };
      const { offsets } = await json(
        topicPath(topic),
        {},
        { method: 'POST', headers, body: JSON.stringify({ records: [recordOf(form)] }) },
      );
      outcome = ['good', `Written to partition ${offsets[0].partition} at offset ${whole(offsets[0].offset)}`];
    } catch (error) {
      outcome = ['bad', capital(error.message) + (error.isUnanswered ? '; the record may have been written' : '')];
    }
    isBusy = false;
    redraw();
  }

  const onchange = act((event) => (form.isNull = event.target.checked));
  return (count) =>
    card(
      'Send a record',
      null,
      h(
        'form.send',
        { onsubmit: act(send) },
        field(
          'Value',
          h('textarea', {
            rows: 5,
            spellcheck: 'false',
            disabled: form.isNull,
            placeholder: 'Text or JSON, sent as typed',
            ...bind(form, 'value'),
          }),
        ),
        h(
          'div.send-more',
          field('Key', h('input', { spellcheck: 'false', placeholder: 'None', ...bind(form, 'key') })),
          field(
            'Partition',
            h('input.short', {
              type: 'number',
              min: 0,
              max: count - 1,
              placeholder: 'By key',
              ...bind(form, 'partition'),
            }),
          ),
          field(
            'Headers',
            h('textarea', { rows: 2, spellcheck: 'false', placeholder: 'name: value', ...bind(form, 'headers') }),
          ),
        ),
        h(
          'footer',
          h('button.primary', 'Send'),
          h('label.check', h('input', { type: 'checkbox', checked: form.isNull, onchange }), 'Null value (tombstone)'),
          h('span.outcome', { role: 'status', class: outcome?.[0] }, outcome?.[1]),
        ),
      ),
    );
}
