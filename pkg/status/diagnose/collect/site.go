package collect

import (
	"context"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/internal/contract/diagnose"
)

// Site merges this node's archive with those of the others. A node that fails is named in the report.
func Site(ctx context.Context, others []string, own func(context.Context) (diagnose.Archive, error),
	fetch func(ctx context.Context, node string) (diagnose.Archive, error),
) (diagnose.Archive, error) {
	ctx, cancel := context.WithTimeout(ctx, diagnose.NodeTimeout)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	sent, errs := make([]diagnose.Archive, len(others)), make([]error, len(others))
	for i, node := range others {
		g.Go(func() error { sent[i], errs[i] = fetch(ctx, node); return nil })
	}
	var site diagnose.Archive
	g.Go(func() (err error) { site, err = own(ctx); return err })
	if err := g.Wait(); err != nil {
		return diagnose.Archive{}, err
	}
	for i, node := range others {
		if errs[i] != nil {
			site.Report.Nodes = append(site.Report.Nodes, diagnose.Unanswered(node, errs[i]))
		} else {
			site.Merge(node, sent[i])
		}
	}
	slices.SortFunc(site.Report.Nodes, func(a, b diagnose.Node) int { return strings.Compare(a.Name, b.Name) })
	return site, nil
}
