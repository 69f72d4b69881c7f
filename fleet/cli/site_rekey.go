package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/siterekey"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// rekeyPatience is how long a refusal or a missing code may last. The site tries again twice in this time.
const rekeyPatience = 90 * time.Second

func siteRekey(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "rekey",
		Usage:     "replace all keys of a site and its hub identity, for example after the theft of a node",
		ArgsUsage: "SITE",
		Description: "Revokes the site's hub identity at once. The remaining nodes then replace their keys, and restart atoll and the pods.\n" +
			"The site keeps its data. The command can be interrupted and run again. You need the role admin at the site.\n\n" +
			"Examples:\n\n   atoll fleet site rekey --without n3 --reason \"n3 was stolen\" --dry-run store-0421\n" +
			"   atoll fleet site rekey --without n3 --reason \"n3 was stolen\" --yes --wait store-0421",
		Flags: hubFlags(reasonFlag(),
			&cli.StringSliceFlag{Name: "without", Usage: "a lost node, which is removed and gets no new key; repeatable"},
			&cli.BoolFlag{Name: "keep-ingress-ca", Usage: "keep the CA that the tills trust, although a thief has its key"},
			&cli.StringFlag{Name: "code", Usage: "accept the new hub identity with this code, which the status of a server at the site shows"},
			&cli.BoolFlag{Name: "yes", Usage: "confirm the operation"},
			cmdline.DryRun("check the request, list the secrets to replace, and change nothing"),
			cmdline.Wait("follow the rekey until the site is connected and trades"),
			cmdline.Timeout(30*time.Minute),
			outputFlag(allFormats),
		),
		Action: func(c *cli.Context) error { return rekeySite(c, s) },
	}
}

func rekeySite(c *cli.Context, s Streams) error {
	site, err := oneArgument(c, "site")
	if err != nil {
		return err
	}
	request := siterekey.Request{
		Without: c.StringSlice("without"), Reason: c.String("reason"), KeepIngressCA: c.Bool("keep-ingress-ca"),
		Code: strings.ToLower(strings.TrimSpace(c.String("code"))), DryRun: c.Bool("dry-run"),
	}
	if err := request.Check(); err != nil {
		return argument.Wrong(err)
	}
	if !request.DryRun && !c.Bool("yes") {
		return argument.Wrong(remedy.Wrap(fmt.Errorf("this disconnects %s until it has new keys, and interrupts its apps", site),
			"add --yes to confirm, or --dry-run to check the request"))
	}
	h, err := connectHub(c)
	if err != nil {
		return err
	}
	warnOfTimeoutWithoutWait(c, s)
	answer, err := h.OrderRekey(c.Context, site, request)
	if err != nil {
		return err
	}
	if answer.Ended != nil {
		printEnded(s.Err, site, *answer.Ended)
	}
	st := answer.Status
	if st.Phase == siterekey.Done {
		fmt.Fprintln(s.Err, "This rekey has finished already. To order another, give another --reason.")
	}
	if c.Bool("wait") && !request.DryRun {
		st, err = awaitRekey(c.Context, h, site, st, c.Duration("timeout"), s.Err)
	}
	return cmp.Or(printAs(s, c.String("output"), st, func(w io.Writer) error {
		if request.DryRun {
			fmt.Fprintf(w, "Nothing was changed. The new hub identity has to be confirmed by %s.\n", cmp.Or(prose.List(st.Servers), "a code from the site"))
		} else {
			printRekey(w, st)
		}
		printAfterRekey(w, site, st.Order)
		return nil
	}), err)
}

type rekeyHub interface {
	Site(ctx context.Context, name string) (*api.Site, error)
	Rekey(ctx context.Context, site string) (siterekey.Status, error)
}

// awaitRekey outlasts a restart of the hub. It returns the last status that it has seen.
func awaitRekey(ctx context.Context, h rekeyHub, site string, st siterekey.Status, timeout time.Duration, log io.Writer) (siterekey.Status, error) {
	began, phaseSince, shown := time.Now(), time.Now(), ""
	for {
		line, done := "", false
		switch next, err := h.Rekey(ctx, site); {
		case err != nil:
			line, phaseSince = err.Error(), time.Now()
		case next.Order == nil || st.Order == nil || next.Order.ID != st.Order.ID:
			return st, remedy.Wrap(errors.New("the order was withdrawn by a revocation, an enrolment or another rekey"), "see `atoll fleet site show %s`", site)
		default:
			if next.Phase != st.Phase {
				phaseSince = time.Now()
			}
			if st, line = next, next.Text; st.Phase == siterekey.Done {
				line, done = tradesAgain(ctx, h, site)
			}
		}
		if line = wire.OneLine(line); line != shown {
			shown = line
			fmt.Fprintf(log, "%6s  %s\n", time.Since(began).Round(time.Second), line)
		}
		needsUser := (st.Phase == siterekey.Refused || st.Phase == siterekey.NeedsCode) && time.Since(phaseSince) > rekeyPatience
		if done {
			return st, nil
		} else if needsUser || (timeout > 0 && time.Since(began) > timeout) || !retry.Sleep(ctx, time.Second) {
			return st, remedy.Wrap(fmt.Errorf("stopped following the rekey of %s: %s", site, shown),
				"%s", cmp.Or(st.Remedy, "the site keeps trying; run the command again to follow it, or with another --without to change the order"))
		}
	}
}

func tradesAgain(ctx context.Context, h rekeyHub, name string) (line string, ok bool) {
	site, err := h.Site(ctx, name)
	if err != nil {
		return err.Error(), false
	}
	waiting := unavailableClaims(site.Status.Storage)
	switch verdict := site.Status.Verdict(time.Now()); {
	case site.Status.Phase != api.PhaseConnected || !verdict.Current():
		return "waiting for the site to connect", false
	case len(waiting) > 0: // the verdict is only "at risk" while another app runs
		return "waiting for unavailable volumes: " + prose.List(waiting), false
	case verdict.State == wire.AtRisk:
		return name + " is connected and trades, but is at risk: " + verdict.Text, true
	case verdict.Trades():
		return name + " is connected and trades", true
	case verdict.Cause == wire.CauseNoApps:
		return name + " is connected", true
	default:
		return "waiting for the site to trade: " + verdict.Text, false
	}
}

func unavailableClaims(storage *api.SiteStorage) (claims []string) {
	if storage == nil {
		return nil
	}
	for _, v := range storage.Volumes {
		if v.State == string(volumeapi.Unavailable) {
			claims = append(claims, v.Claim)
		}
	}
	return claims
}

func printRekey(w io.Writer, st siterekey.Status) {
	if st.Phase == "" {
		return
	}
	fmt.Fprintf(w, "Rekey: %s, %s\n", st.Phase, st.Text)
	if o := st.Order; o != nil && st.Phase != siterekey.Unconfirmed {
		fmt.Fprintf(w, "   ordered by %s at %s, leaving out %s: %s\n", o.By, o.Ordered.Format(time.RFC3339), cmp.Or(strings.Join(o.Without, ", "), "no node"), o.Reason)
	}
	if st.Remedy != "" {
		fmt.Fprintln(w, "   Try:", st.Remedy)
	}
}

func printAfterRekey(w io.Writer, site string, o *siterekey.Order) {
	if o == nil {
		return
	}
	list := func(title string, lines ...string) {
		if len(lines) > 0 {
			fmt.Fprintf(w, "\n%s\n", title)
		}
		for _, line := range lines {
			fmt.Fprintln(w, "-", wire.OneLine(line)) // the site supplies some
		}
	}
	if len(o.Replace) == 0 {
		fmt.Fprintln(w, "\nThe site's apps have no fleet secrets.")
	}
	list("Replace these fleet secrets, at every site that shares them:", o.Replace...)
	if o.Finished.IsZero() {
		return
	}
	var members []string
	for _, m := range o.Progress.Members {
		members = append(members, m.Name)
	}
	list("These nodes have the new keys:", members...)
	list("Left to do:", append(slices.Clone(o.Progress.Todo), "Back up the hub, because its earlier backups accept the old identity.")...)
	if ca := o.Progress.IngressCA; ca != "" {
		fmt.Fprintf(w, "\nThe tills need the new ingress CA, whose SHA-256 is %s. With the kubeconfig from `atoll fleet kubeconfig --site %s`:\n", wire.OneLine(ca), site)
		fmt.Fprintln(w, `   kubectl -n atoll-ingress get secret site-ca -o 'jsonpath={.data.ca\.crt}' | base64 -d >site-ca.crt`)
	}
	fmt.Fprintf(w, "\nEarlier backups stay at their destination; `atoll fleet site restore --before %s` selects them.\n", o.Progress.Started.UTC().Format(time.RFC3339))
}
