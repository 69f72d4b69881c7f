package rolling

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/staging"
	"github.com/atollhq/atoll/pkg/upgrade"
)

// stageBinary reports whether this server has a binary now, or the site does not need it.
func (c *Controller) stageBinary(ctx context.Context, b staging.Binary, paused bool, note func(staging.Progress)) bool {
	if _, staged := c.Downloads.source(b.SHA256); staged || !validSum.MatchString(b.SHA256) {
		return true // the API server refuses a malformed checksum, with a better message
	}
	var p staging.Progress
	needed, err := c.needs(ctx, b)
	if needed && paused {
		note(staging.Progress{Paused: true})
		return false
	}
	if needed {
		err = c.downloadBinary(ctx, b, func(size int64) {
			p.TotalBytes = size
			note(p)
		})
	}
	if err != nil {
		p.Problem, p.Permanent = fmt.Errorf("atoll %s for %s: %w", b.Version, b.Arch, err), errors.Is(err, upgrade.ErrNotIt)
		note(p)
	}
	return err == nil
}

// needs reports whether an upgrade would download a binary. It uses no uplink. If the answer is wrongly no, as for two
// builds with one version, the upgrade downloads the binary itself.
func (c *Controller) needs(ctx context.Context, b staging.Binary) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, tryAgain)
	defer cancel()
	nodes, err := c.API.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return false, fmt.Errorf("list the nodes: %w", err)
	}
	return slices.ContainsFunc(nodes.Items, func(n corev1.Node) bool {
		runs := n.Annotations[VersionAnnotation]
		return n.Status.NodeInfo.Architecture == b.Arch && runs != "" && runs != b.Version
	}) && !c.holds(ctx, b.SHA256), nil
}

// holds reports whether this server runs the binary of an earlier ClusterVersion, or keeps it as its previous one.
func (c *Controller) holds(ctx context.Context, sum string) bool {
	o, err := c.Versions.Resource(versions).Get(ctx, VersionName, metav1.GetOptions{})
	if err != nil {
		return false
	}
	v, err := versionFrom(o)
	if err != nil {
		return false
	}
	now, err := (&Upgrade{Client: c.Client}).ask(ctx, server{path: Path})
	return err == nil && slices.ContainsFunc(v.Status.Programs, func(p Unpacked) bool {
		return p.SHA256 == sum && (p.Runs == now.Running || p.Runs == now.Kept)
	})
}

func (c *Controller) downloadBinary(ctx context.Context, b staging.Binary, begun func(size int64)) error {
	from, err := c.source(Program{SHA256: b.SHA256, URL: b.URL})
	if err != nil {
		return err
	}
	end, err := from.tail(ctx)
	if err != nil {
		return err
	}
	begun(end.size)
	if err := Shelf(c.Downloads).download(ctx, from, b.SHA256); err != nil {
		return err
	}
	return Shelf(c.Downloads).finish(b.SHA256, b.SHA256)
}

// shareDownloads copies the binaries in keep to the other servers, any of which may lead when the window opens, and
// removes all others.
func (c *Controller) shareDownloads(ctx context.Context, keep []string) error {
	if files, _ := os.ReadDir(c.Downloads.Dir); len(files) == 0 || ctx.Err() != nil { // the first download makes the directory
		return nil
	}
	here, err := c.Downloads.Keep(keep)
	if err != nil {
		return err
	}
	report, err := c.Report(ctx)
	for _, s := range report.Servers {
		if !s.Here {
			err = errors.Join(err, c.shareWith(ctx, Path+"/on/"+s.Box+DownloadsSuffix, keep, here))
		}
	}
	return err
}

func (c *Controller) shareWith(ctx context.Context, path string, keep, here []string) error {
	u := &Upgrade{Client: c.Client}
	ctx, cancel := context.WithTimeout(ctx, beginWithin)
	defer cancel()
	ask, stop := context.WithTimeout(ctx, askWithin)
	defer stop()
	var there []string
	if err := u.call(ask, http.MethodPost, path+"?"+url.Values{"keep": keep}.Encode(), nil, &there); err != nil {
		return err
	}
	for _, sum := range here {
		if slices.Contains(there, sum) {
			continue
		}
		file, err := Shelf(c.Downloads).Open(sum)
		if err != nil {
			return err
		}
		if err := u.call(ctx, http.MethodPut, path+"?sum="+sum, file, new(struct{})); err != nil { // which closes the file
			return err
		}
	}
	return nil
}
