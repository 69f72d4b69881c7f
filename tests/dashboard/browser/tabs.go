package browser

import (
	"fmt"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// Tab opens another tab, which shares the browser's cookies and connections, and counts as visible. Close it.
func (b *Browser) Tab() (*Browser, error) {
	ctx, stop := chromedp.NewContext(b.ctx)
	tab := &Browser{ctx: ctx, hosts: map[string]int{}, known: []string{networkChanged}, cancel: stop}
	if err := tab.start(command(emulation.SetFocusEmulationEnabled, emulation.SetFocusEmulationEnabledParams{Enabled: true})); err != nil {
		stop()
		return nil, fmt.Errorf("open a tab: %w", err)
	}
	return tab, nil
}
