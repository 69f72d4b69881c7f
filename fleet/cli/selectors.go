package cli

import (
	"context"
	"fmt"
	"io"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/render/rulecheck"
)

// selectorCheck warns of selectors that miss the hub's sites. The sites are listed once, and only for a selector.
type selectorCheck struct {
	out   io.Writer
	sites func() ([]rulecheck.Site, error)
}

func newSelectorCheck(ctx context.Context, h *hubclient.Client, out io.Writer) selectorCheck {
	return selectorCheck{out, sync.OnceValues(func() ([]rulecheck.Site, error) {
		list, err := h.Sites(ctx, "", "")
		sites := make([]rulecheck.Site, len(list))
		for i := range list {
			sites[i] = rulecheck.Site{Name: list[i].Name, Labels: list[i].Labels}
		}
		return sites, err
	})}
}

func (c selectorCheck) warn(subject string, spec *metav1.LabelSelector) {
	selector, err := metav1.LabelSelectorAsSelector(spec)
	if spec == nil || err != nil || selector.Empty() {
		return
	}
	if sites, err := c.sites(); err != nil {
		fmt.Fprintf(c.out, "Warning: the selector of %s was not checked: %v\n", subject, err)
	} else if text := rulecheck.Selector(selector, sites); text != "" {
		fmt.Fprintf(c.out, "Warning: %s %s\n", subject, text)
	}
}
