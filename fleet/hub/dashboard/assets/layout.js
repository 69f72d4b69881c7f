// Where each cell of the grid goes. Pure: sizes in, rectangles out.

const gapX = 28;
const gapY = 16;
// largestFor lets few sites have large cells: ten of them should not look lost.
const largestFor = (sites) => (sites <= 24 ? 64 : sites <= 150 ? 44 : sites <= 500 ? 30 : 22);
const smallest = 3;
const largestLoud = 56;

// zoomFor says how many times as wide the cells are at least that must be seen from across a room. Many sites have small cells; where much is
// wrong, there is enough to be seen, and the large ones take no more than half of the grid.
function zoomFor(sites, loud) {
  let zoom = sites > 4000 ? 3 : sites > 500 ? 2 : 1;
  while (loud * (zoom * zoom - 1) > sites) zoom--;
  return zoom;
}

// place puts groups of {count, loud} into a width, with cells as large as fit into a height; at their smallest they take more height. The first
// cells of a group are the loud ones; head is the height of a group's heading, 0 for none. It returns
// {height, heads: [{group, x, y, width}], blocks: [{group, x, y, cell, columns, from, count}]}.
export function place(groups, width, height, head) {
  const sum = (of) => groups.reduce((n, g) => n + of(g), 0);
  const total = sum((g) => g.count);
  if (!total) return { height: 0, heads: [], blocks: [] };
  const zoom = zoomFor(total, sum((g) => g.loud));
  let low = smallest;
  let high = largestFor(total);
  let best = arrange(groups, width, smallest, smallest * zoom, head);
  // Sizes are whole pixels: half a pixel would blur all edges.
  while (low <= high) {
    const cell = (low + high) >> 1;
    const a = arrange(groups, width, cell, cell * zoom, head);
    if (a.height <= height) { best = a; low = cell + 1; } else high = cell - 1;
  }
  // What room is left goes to the loud ones.
  const cell = low - 1;
  for (let large = cell * zoom + 1; zoom > 1 && large <= Math.min(largestLoud, 2 * cell * zoom); large++) {
    const a = arrange(groups, width, cell, large, head);
    if (a.height <= height) best = a;
  }
  return best;
}

// arrange puts groups side by side in columns of equal width, each into the shortest one, which keeps their order readable.
function arrange(groups, width, cell, large, head) {
  const most = head ? Math.max(1, Math.min(groups.length, Math.floor((width + gapX) / (150 + gapX)))) : 1;
  let best = null;
  for (let lanes = 1; lanes <= most; lanes++) {
    const laneWidth = Math.floor((width - gapX * (lanes - 1)) / lanes);
    const tops = new Array(lanes).fill(0);
    const heads = [];
    const blocks = [];
    groups.forEach(({ count, loud }, group) => {
      let lane = 0;
      for (let i = 1; i < lanes; i++) if (tops[i] < tops[lane]) lane = i;
      const x = lane * (laneWidth + gapX);
      let y = tops[lane];
      if (head) { heads.push({ group, x, y, width: laneWidth }); y += head; }
      for (const [from, to, size] of [[0, loud, large], [loud, count, cell]]) {
        if (from === to) continue;
        const columns = Math.max(1, Math.floor(laneWidth / size));
        blocks.push({ group, x, y, cell: size, columns, from, count: to - from });
        y += Math.ceil((to - from) / columns) * size;
      }
      tops[lane] = y + gapY;
    });
    const tall = Math.max(...tops) - gapY;
    if (!best || tall < best.height) best = { height: tall, heads, blocks };
  }
  return best;
}
