package dashboard_test

import (
	"fmt"
	"os"
	"path/filepath"
)

// findOverflow lists the text and the controls that reach beyond the window, or beyond their panel, cell or button.
// Only code, filter chips and text with an ellipsis may be cut off: a table that scrolls sideways hides columns.
const findOverflow = `((width) => {
	const found = new Set();
	if (document.documentElement.scrollWidth > width) found.add("the page is " + document.documentElement.scrollWidth + " px wide");
	const clips = (el) => el && (el.matches("pre, select, .unseen, .skip") || getComputedStyle(el).textOverflow === "ellipsis"
		|| el.matches(".facet") && getComputedStyle(el).overflowX === "auto" || clips(el.parentElement));
	const check = (box, parent, what) => {
		if (!box.width || !parent.checkVisibility() || clips(parent)) return;
		const limits = [".panel, dialog", "td, button"].map((around) => parent.closest(around)?.getBoundingClientRect());
		if ([{left: 0, right: width}, ...limits].some((limit) => limit && (box.left < limit.left - 1 || box.right > limit.right + 1))) {
			found.add(parent.localName + "." + parent.className + ": " + what.slice(0, 30));
		}
	};
	const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT), range = document.createRange();
	while (texts.nextNode()) {
		range.selectNode(texts.currentNode);
		check(range.getBoundingClientRect(), texts.currentNode.parentElement, texts.currentNode.data);
	}
	for (const el of document.querySelectorAll("input, select, button, pre, table, .wave-bar")) {
		check(el.getBoundingClientRect(), el.parentElement, "<" + el.localName + ">");
	}
	return [...found].slice(0, 5);
})`

func (p *page) overflow(width int) (found []string) {
	p.t.Helper()
	const twoFrames = `new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))`
	p.must(p.Eval(fmt.Sprintf("%s.then(() => %s(%d))", twoFrames, findOverflow, width), &found))
	return found
}

// fits checks the page on a phone, a tablet and a desktop, and keeps tall screenshots of the first and the last.
func (p *page) fits(name string) {
	p.t.Helper()
	p.must(os.MkdirAll(shots, 0o755))
	for _, screen := range []struct{ width, height int }{{390, 1700}, {tabletWidth, 768}, {1440, 1100}} {
		p.must(p.Size(screen.width, screen.height))
		if found := p.overflow(screen.width); len(found) > 0 {
			p.t.Errorf("%s overflows at %d px: %q", name, screen.width, found)
		}
		if screen.width != tabletWidth {
			p.must(p.Shot(filepath.Join(shots, fmt.Sprintf("long-%s-%d.png", name, screen.width))))
		}
	}
}

const tabletWidth = 1024
