// The fleet in the browser: columns, fetched once and brought up to date by what the hub sends.

export class Fleet {
  constructor() { this.reset(); }

  reset() {
    Object.assign(this, { epoch: "", seq: 0, names: [], lower: [], health: [], since: [], flags: [], labels: new Map(), index: new Map(), revision: (this.revision ?? 0) + 1, loaded: false });
    for (const name of ["desired", "current", "cause"]) this[name] = column();
  }

  // load takes the whole fleet.
  load(c) {
    this.reset();
    this.epoch = c.epoch;
    this.seq = c.seq;
    this.names = c.names;
    this.lower = c.names.map((n, i) => searchText(n, c.shopNames?.[i]));
    this.health = c.health ?? [];
    this.since = c.since ?? [];
    this.flags = c.flags ?? [];
    for (const name of ["desired", "current", "cause"]) this[name] = column(c[name]);
    for (const key of Object.keys(c.labels).sort()) this.labels.set(key, column(c.labels[key]));
    this.names.forEach((n, i) => this.index.set(n, i));
    this.loaded = true;
  }

  get position() { return `${this.epoch}.${this.seq}`; }

  // apply takes a change. It returns false when everything must be fetched again.
  apply(d) {
    if (d.again || d.epoch !== this.epoch) return false;
    this.seq = d.seq;
    this.revision++;
    if (d.gone?.length) this.remove(new Set(d.gone));
    let added = false;
    for (const [name, health, desired, current, cause, since, flags, labels, shopName] of d.sites ?? []) {
      let i = this.index.get(name);
      if (i === undefined) {
        i = this.names.length;
        this.names.push(name);
        this.index.set(name, i);
        added = true;
      }
      this.lower[i] = searchText(name, shopName);
      this.health[i] = health;
      this.since[i] = since;
      this.flags[i] = flags;
      this.desired.set(i, desired || null);
      this.current.set(i, current || null);
      this.cause.set(i, cause || null);
      for (const key of Object.keys(labels ?? {})) {
        if (!this.labels.has(key)) this.labels.set(key, column({ values: [], of: new Array(this.names.length).fill(-1) }));
      }
      for (const [key, c] of this.labels) c.set(i, labels && Object.hasOwn(labels, key) ? labels[key] : null);
    }
    if (added) this.sort();
    return true;
  }

  remove(gone) {
    this.keep(this.names.map((_, i) => i).filter((i) => !gone.has(this.names[i])));
  }

  sort() {
    const order = this.names.map((_, i) => i);
    order.sort((a, b) => (this.names[a] < this.names[b] ? -1 : 1));
    this.keep(order);
  }

  // keep puts the rows into an order and forgets others.
  keep(order) {
    for (const name of ["names", "lower", "health", "since", "flags"]) { const old = this[name]; this[name] = order.map((i) => old[i]); }
    for (const c of [this.desired, this.current, this.cause, ...this.labels.values()]) { const old = c.of; c.of = order.map((i) => old[i] ?? -1); }
    this.index = new Map(this.names.map((n, i) => [n, i]));
  }

  value(name, i) { const c = this[name]; return c.of[i] >= 0 ? c.values[c.of[i]] : ""; }

  label(key, i) { const c = this.labels.get(key); return c && c.of[i] >= 0 ? c.values[c.of[i]] : ""; }

  labelsOf(i) {
    const all = [];
    for (const [key, c] of this.labels) if (c.of[i] >= 0) all.push([key, c.values[c.of[i]]]);
    return all;
  }
}

const searchText = (name, shopName = "") => `${name}\n${shopName}`.toLowerCase();

function column(c = { values: [], of: [] }) {
  const known = new Map(c.values.map((v, i) => [v, i]));
  return {
    values: c.values,
    of: c.of,
    set(i, value) {
      if (value === null) { this.of[i] = -1; return; } // a label may have the empty value
      let v = known.get(value);
      if (v === undefined) { v = this.values.length; this.values.push(value); known.set(value, v); }
      this.of[i] = v;
    },
  };
}
