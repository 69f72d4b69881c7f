package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/cli/inventory"
	"github.com/atollhq/atoll/fleet/cli/provision"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
)

const maxParallel = 256

func fleetEnroll(s Streams) *cli.Command {
	return &cli.Command{
		Name:    "enroll",
		Aliases: []string{"enrol"},
		Usage:   "install the machines in a CSV file over SSH, and enroll their sites",
		Description: "The file has one row per machine. The columns site and host are required; user, password, identity, port, host key,\n" +
			"node, role, via and args are optional. Machines that have joined a cluster are never changed, so it is safe to\n" +
			"interrupt the command and to run it again.\n\n" +
			"Examples:\n\n   atoll fleet enroll -f machines.csv --dry-run --accept-new-host-keys\n" +
			"   atoll fleet enroll -f machines.csv --user admin --ask-password\n   atoll fleet enroll -f tills.csv --via store-0421/n1",
		Flags: hubFlags(append(csvFlags(),
			cmdline.DryRun("log in and inspect every machine, but install nothing"),
			&cli.StringFlag{Name: "user", Usage: "SSH user for rows without one: root, or a user who may run sudo", Value: "root"},
			&cli.StringSliceFlag{Name: "identity", Aliases: []string{"i"}, Usage: "private key for rows without one, in place of ssh-agent and ~/.ssh/id_*; repeatable"},
			&cli.BoolFlag{Name: "ask-password", Usage: "ask for the SSH and sudo password of rows without one"},
			&cli.StringFlag{Name: "password-file", Usage: "file with the SSH and sudo password of rows without one"},
			&cli.StringFlag{Name: "known-hosts", Usage: "file with the machines' host keys", DefaultText: "~/.ssh/known_hosts"},
			&cli.BoolFlag{Name: "accept-new-host-keys", Usage: "trust and record the keys of unknown machines, also in a dry run; a changed key is still refused"},
			&cli.StringFlag{Name: "via", Usage: "enrolled node, as SITE/NODE, through which to reach the rows without a via of their own"},
			cmdline.FleetReason("reason for the audit log of tunnels through a node"),
			&cli.StringFlag{Name: "site-token-file", Usage: "file with the site token, to add machines to one running site whose servers are not listed"},
			&cli.IntFlag{Name: "parallel", Usage: "how many machines to work on at a time", Value: 20},
			&cli.DurationFlag{Name: "wait", Aliases: []string{"timeout"}, Usage: "how long to wait for the nodes to be Ready at the hub; 0 does not wait", Value: 10 * time.Minute},
			outputFlag(allFormats),
		)...),
		Action: func(c *cli.Context) error { return enroll(c, s) },
	}
}

func enroll(c *cli.Context, s Streams) error {
	if err := checkEnrollFlags(c); err != nil {
		return argument.Wrong(err)
	}
	file, err := readInventory(c, s)
	if err != nil {
		return err
	}
	machines, problems := file.Machines(inventory.Defaults{User: c.String("user"), Via: c.String("via")})
	connector, keyProblems, err := newConnector(c, s, machines)
	if err != nil {
		return err
	}
	defer connector.keyring.Close()
	if problems = append(problems, keyProblems...); len(problems) > 0 {
		return printProblems(c, s, problems)
	}
	token, err := givenSiteToken(c.String("site-token-file"), machines)
	if err != nil {
		return argument.Wrong(err)
	}
	if connector.hub, err = connectHub(c); err != nil {
		return err
	}
	if connector.password, err = defaultPassword(c, s); err != nil {
		return err
	}
	began := time.Now()
	results, err := provision.Run(c.Context, provision.Config{
		Hub: connector.hub, Connect: connector.connect, Parallel: c.Int("parallel"), Wait: c.Duration("wait"),
		DryRun: c.Bool("dry-run"), SitesMustExist: file.DescribesSites(), SiteToken: token,
		Progress: func(line string) { fmt.Fprintf(s.Err, "[%4.0f s] %s\n", time.Since(began).Seconds(), line) },
	}, machines)
	if err != nil {
		return err
	}
	if err := printAs(s, c.String("output"), results, func(w io.Writer) error { return printResults(w, results) }); err != nil {
		return err
	}
	if n := connector.hostKeys.Accepted(); n > 0 {
		fmt.Fprintf(s.Err, "recorded %s in %s\n", prose.Count(n, "new host key"), connector.knownHosts)
	}
	return summarise(s, results, c.Bool("dry-run"))
}

func checkEnrollFlags(c *cli.Context) error {
	switch n := c.Int("parallel"); {
	case c.NArg() > 0:
		return remedy.Wrap(errors.New("enroll takes no arguments"), "list the machines in a CSV file, and name it with -f")
	case n < 1 || n > maxParallel:
		return remedy.Wrap(fmt.Errorf("--parallel is %d", n), "use 1 to %d", maxParallel)
	case c.Duration("wait") < 0:
		return remedy.Wrap(errors.New("--wait is negative"), "use a duration such as 10m, or 0")
	case c.IsSet("via") && !inventory.ValidVia(c.String("via")):
		return remedy.Wrap(fmt.Errorf("--via %q is not SITE/NODE", c.String("via")), "name an enrolled node on the machines' LAN, such as store-0421/n1")
	case c.Bool("ask-password") && c.IsSet("password-file"):
		return remedy.Wrap(errors.New("both --ask-password and --password-file are given"), "keep one of them")
	}
	return checkOutput(c)
}

func givenSiteToken(path string, machines []inventory.Machine) (sitetoken.Token, error) {
	if path == "" {
		return sitetoken.Token{}, nil
	}
	if slices.ContainsFunc(machines, func(m inventory.Machine) bool { return m.Site != machines[0].Site }) {
		return sitetoken.Token{}, remedy.Wrap(errors.New("--site-token-file is for one site, and the file lists several"), "add a row for a running server of each site instead")
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return sitetoken.Token{}, fmt.Errorf("read the site token: %w", err)
	}
	return sitetoken.Parse(string(text))
}

// printResults prints each remedy once, below the table: 600 rows often have the same one.
func printResults(w io.Writer, results []provision.Result) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "LINE\tSITE\tHOST\tNODE\tRESULT\tDETAIL")
	var remedies []string
	lines := map[string][]string{}
	for _, r := range results {
		printable.Rowf(tw, "%d\t%s\t%s\t%s\t%s\t%s\n", r.Line, r.Site, r.Host, r.Node, r.State, r.Detail)
		if r.Remedy != "" {
			if lines[r.Remedy] == nil {
				remedies = append(remedies, r.Remedy)
			}
			lines[r.Remedy] = append(lines[r.Remedy], fmt.Sprint(r.Line))
		}
	}
	if len(remedies) > 0 {
		fmt.Fprintln(tw)
	}
	for _, try := range remedies {
		all := lines[try]
		fmt.Fprintf(tw, "Try (%s %s): %s\n", prose.Pick(len(all), "line", "lines"), prose.Some(all, 10), try)
	}
	return tw.Flush()
}

// summarise prints the counts, or returns them as an error if a machine needs attention.
func summarise(s Streams, results []provision.Result, dryRun bool) error {
	counts := map[provision.State]int{}
	for _, r := range results {
		counts[r.State]++
	}
	var parts []string
	for _, state := range []provision.State{provision.Ready, provision.Installed, provision.Planned, provision.Waiting, provision.Failed} {
		if counts[state] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", counts[state], state))
		}
	}
	summary := prose.Count(len(results), "machine") + ": " + strings.Join(parts, ", ")
	incomplete := counts[provision.Waiting]+counts[provision.Failed] > 0
	switch {
	case dryRun:
		fmt.Fprintln(s.Err, summary+"; nothing was installed")
		if incomplete {
			return term.ErrProblems
		}
	case incomplete:
		return remedy.Wrap(errors.New(summary), "fix the causes above, and run the same command again")
	default:
		fmt.Fprintln(s.Err, summary)
	}
	return nil
}
