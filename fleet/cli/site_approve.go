package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"filippo.io/age"
	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/contract/spare"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

func siteApprove(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "approve",
		Usage:     "approve a waiting site or spare machine; first compare the code with the one that the machine shows",
		ArgsUsage: "CODE...",
		Description: "A spare, as installed from `atoll fleet media`, replaces the failed server of a running site and gets that site's\n" +
			"settings; you must be an admin of the site. Spares that are approved together for a new name form a new site.\n\n" +
			"Examples:\n\n   atoll fleet site approve --site store-0421 abcd-efgh\n" +
			"   atoll fleet site approve --site store-0422 --label region=south --vip auto abcd-efgh ijkm-npqr stuv-wxyz",
		Flags: hubFlags(
			&cli.StringFlag{Name: "site", Usage: "name of the site"},
			&cli.StringSliceFlag{Name: "label", Usage: "label of a new site, key=value; repeatable"},
			&cli.StringFlag{Name: "node", Usage: "node name for one spare", DefaultText: "that of the failed server"},
			&cli.IntFlag{Name: "servers", Usage: "number of spares that form a new site: 1, 3 or 5", Value: 3},
			&cli.StringFlag{Name: "vip", Usage: "virtual IP of a new site of spares: an unused address of the LAN, or auto"},
			&cli.StringSliceFlag{Name: "hub-allow", Usage: "allow list of a new site of spares: shell, reboot or HOST:PORT; repeatable"},
			&cli.BoolFlag{Name: "host-updates", Usage: "let the hub update and reboot the hosts of a new site of spares, with apt"},
			&cli.StringFlag{Name: "disk-encryption", Usage: "encrypt the disks of a new site of spares: tpm or peers"},
			&cli.StringSliceFlag{Name: "disk-recipient", Usage: "public key (age1...) whose owner can unlock those disks; repeatable"},
			&cli.StringFlag{Name: "site-token-file", Usage: "give spares the token in this file, as printed by site add or site restore"},
		),
		Action: func(c *cli.Context) error { return approveCodes(c, s) },
	}
}

var spareSettingFlags = []string{"vip", "hub-allow", "host-updates", "disk-encryption", "disk-recipient"}

func approveCodes(c *cli.Context, s Streams) error {
	name := c.String("site")
	code, notOne := oneArgument(c, "code")
	if c.NArg() == 0 || (notOne != nil && c.IsSet("node")) {
		return notOne
	}
	if name == "" {
		return argument.Wrong(remedy.Wrap(errors.New("the site has no name"), "add --site NAME"))
	}
	labels, err := pairs(c.StringSlice("label"))
	if err != nil {
		return err
	}
	h, err := connectHub(c)
	if err != nil {
		return err
	}
	machines, err := waitingSpares(c, h)
	if err == nil {
		return approveSpares(c, s, h, machines)
	}
	if notOne != nil || slices.ContainsFunc(append([]string{"node", "servers", "site-token-file"}, spareSettingFlags...), c.IsSet) {
		return err
	}
	// The code may be a site's. If not, the hub says what is wrong.
	if err := h.Approve(c.Context, code, hubapi.Approval{Site: name, Labels: labels}); err != nil {
		return err
	}
	fmt.Fprintf(s.Err, "%s is approved and will enrol at its next attempt to reach the hub\n", name)
	return nil
}

// waitingSpares finds each machine by its key, so that a token is encrypted only to the key that the code stands for.
func waitingSpares(c *cli.Context, h *hubclient.Client) (machines []enrol.Waiting, err error) {
	room, err := h.Waiting(c.Context)
	if err != nil {
		return nil, err
	}
	for _, code := range c.Args().Slice() {
		matches := func(w enrol.Waiting) bool {
			return w.Spare != nil && strings.EqualFold(enrol.CodeOf(spare.KeyHash(w.Spare.Recipient)), strings.TrimSpace(code))
		}
		i := slices.IndexFunc(room, matches)
		switch {
		case i < 0:
			return nil, remedy.Wrap(fmt.Errorf("no spare waits with the code %q", code), "see `atoll fleet site waiting`; a waiting site takes only --site and --label")
		case slices.ContainsFunc(machines, matches):
			return nil, argument.Wrong(remedy.Wrap(fmt.Errorf("the code %s is given twice", code), "name each machine once"))
		}
		machines = append(machines, room[i])
	}
	return machines, nil
}

func approveSpares(c *cli.Context, s Streams, h *hubclient.Client, machines []enrol.Waiting) error {
	name := c.String("site")
	if !wire.ValidName(name) || (c.IsSet("node") && !wire.ValidName(c.String("node"))) {
		return argument.Wrong(remedy.Wrap(errors.New("--site or --node is not a valid name"), "use lower-case letters, digits and dashes"))
	}
	found, err := h.SitesNamed(c.Context, []string{name})
	if err != nil {
		return err
	}
	var grant *spare.Grant // nil if the site makes the grant
	switch site := found[name]; {
	case c.IsSet("site-token-file"):
		grant, err = grantFromFile(c, s, site)
	case site == nil || site.Status.EnrolledAt == nil:
		grant, err = grantForNewSite(c, h, site != nil)
	case len(machines) > 1:
		err = remedy.Wrap(fmt.Errorf("site %s has enrolled already", name), "approve one replacement at a time; to rebuild the site, use --site-token-file")
	default:
		err = refuseFlags(c, "a replacement gets the settings of its site", append([]string{"label", "servers"}, spareSettingFlags...)...)
	}
	if err != nil {
		return err
	}
	for _, machine := range machines {
		approval := hubapi.Approval{Site: name, Node: c.String("node")}
		if grant != nil {
			approval.Node = cmp.Or(approval.Node, "node-"+machine.ID)
			grant.Site, grant.Node = name, approval.Node
			if approval.Grant, err = grant.Seal(machine.Spare.Recipient); err != nil {
				return err
			}
		}
		if approval, err = h.ApproveSpare(c.Context, machine.ID, approval); err != nil {
			if grant != nil && !c.IsSet("site-token-file") { // the machines before this one wait for peers with this token
				fmt.Fprintln(s.Out, grant.Token)
				err = remedy.Wrap(err, "save the token above, and approve this and the following codes with --site-token-file")
			}
			return fmt.Errorf("approve %s: %w", machine.ID, err)
		}
		fmt.Fprintf(s.Err, "%s is approved as server %s of %s\n", machine.ID, approval.Node, name)
	}
	fmt.Fprintf(s.Err, "`atoll fleet site show %s` lists the nodes that are ready; `atoll fleet site waiting` shows a failed installation\n", name)
	return nil
}

func refuseFlags(c *cli.Context, why string, names ...string) error {
	if i := slices.IndexFunc(names, c.IsSet); i >= 0 {
		return argument.Wrong(remedy.Wrap(errors.New(why), "leave out --%s", names[i]))
	}
	return nil
}

func grantFromFile(c *cli.Context, s Streams, site *api.Site) (*spare.Grant, error) {
	if site == nil {
		return nil, remedy.Wrap(fmt.Errorf("there is no site %s", c.String("site")), "check the name; a new site needs no --site-token-file")
	}
	token, err := givenSiteToken(c.String("site-token-file"), nil)
	if err = cmp.Or(err, refuseFlags(c, "the site and its token exist already", "label", "servers")); err != nil {
		return nil, err
	}
	if token.OfAgents() {
		return nil, argument.Wrong(remedy.Wrap(errors.New("--site-token-file has no token for servers"), "use the site token"))
	}
	old := site.BlankNodeSettings()
	printUnclear(s.Err, old)
	flags, err := spareSettings(c, old)
	if err == nil && old != nil && site.Status.Phase == api.PhaseConnected && old.Flags["vip"] == autoVIP && !c.IsSet("vip") {
		flags["vip"] = autoVIP // a server that joins must be configured like the others
	}
	return &spare.Grant{Token: token.Full(), Flags: flags}, err
}

// grantForNewSite needs all codes at once, because nobody keeps the token for a machine that comes later.
func grantForNewSite(c *cli.Context, h *hubclient.Client, declared bool) (*spare.Grant, error) {
	name, servers := c.String("site"), c.Int("servers")
	if c.NArg() != servers {
		return nil, argument.Wrong(remedy.Wrap(
			fmt.Errorf("%s would be a new site of %s, and you have named %s", name, prose.Count(servers, "server"), prose.Count(c.NArg(), "code")),
			"check the site's name; give the codes of all its machines, or add --servers 1 for a single-node site"))
	}
	flags, err := spareSettings(c, nil)
	if err != nil {
		return nil, err
	}
	site, err := siteOf(c, name)
	if err != nil {
		return nil, err
	}
	request := hubapi.NewToken{Site: name, Labels: site.Labels, Expires: time.Now().Add(30 * 24 * time.Hour).UTC()}
	token, err := newSiteToken(&request, servers)
	if err != nil {
		return nil, err
	}
	if declared {
		_, err = h.CreateEnrolToken(c.Context, request)
	} else {
		_, err = h.AddSite(c.Context, site, request)
	}
	return &spare.Grant{Token: token, Flags: flags}, err
}

func spareSettings(c *cli.Context, old *api.SiteNodeSettings) (map[string]string, error) {
	settings, err := givenSettings(c, old)
	if err != nil {
		return nil, err
	}
	flags := map[string]string{}
	if settings != nil {
		flags = settings.Flags
	}
	if c.Bool("host-updates") {
		flags["host-update-command"] = "apt"
	}
	mode, recipients := c.String("disk-encryption"), c.StringSlice("disk-recipient")
	if mode == "" && len(recipients) == 0 {
		if had := flags["disk-encryption"]; had != "" && flags["disk-recipient"] == "" {
			return nil, argument.Wrong(remedy.Wrap(errors.New("the site's disks were encrypted, and the site has not reported for which key"),
				"add --disk-encryption %s --disk-recipient age1..., or --disk-encryption off", had))
		}
		return flags, nil
	}
	if mode == "off" && len(recipients) == 0 { // for spares without a TPM
		delete(flags, "disk-encryption")
		delete(flags, "disk-recipient")
		return flags, nil
	}
	// The parser's error is dropped, because it could quote a secret key.
	if _, err := age.ParseRecipients(strings.NewReader(strings.Join(recipients, "\n"))); err != nil || (mode != "tpm" && mode != "peers") {
		return nil, argument.Wrong(remedy.Wrap(errors.New("encryption needs a mode, tpm or peers, and a public age key"),
			"write it like --disk-encryption tpm --disk-recipient age1..."))
	}
	flags["disk-encryption"], flags["disk-recipient"] = mode, strings.Join(recipients, ",")
	return flags, nil
}
