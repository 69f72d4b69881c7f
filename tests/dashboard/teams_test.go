package dashboard_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// checkTeam adds a team to the fleet in dir, and uses the CLI, kubectl and the dashboard as that team's operator. p is
// an administrator's page.
func (p *page) checkTeam(h *realHub, dir, token string) {
	t := p.t
	t.Helper()
	h.push(dir, token, "shop: teams", map[string]string{
		"fleet.yaml": "fleet: 1\nteams:\n  loyalty: {namespaces: [loyalty], sites: region=south}\n", "shop/settings.yaml": fmt.Sprintf(settings, "4"),
	})
	for args, want := range map[string]string{
		"--team loyality --role viewer": "choose from loyalty", "--team loyalty --role admin": "a team has no role",
		"--team loyalty --role viewer --sites a=b": "--sites does not go with --team",
	} {
		if out, err := h.try(append([]string{"fleet", "user", "grant", "lea"}, strings.Fields(args)...)...); err == nil || !strings.Contains(out, want) {
			t.Errorf("user grant %s: %s", args, out)
		}
	}
	h.atoll("fleet", "user", "grant", "--of-group", "acme", "--team", "loyalty", "--role", "operator")
	lea, home := h.atoll("fleet", "user", "create", "--group", "acme", "lea"), t.TempDir()
	login := filepath.Join(home, "atoll", "hub.kubeconfig")
	// asLea runs a shell command, and checks that its output has want and nothing of the platform's.
	asLea := func(command, want string) {
		t.Helper()
		env := []string{
			"XDG_CONFIG_HOME=" + home, "KUBECONFIG=" + login, "ATOLL_FLEET_KUBECONFIG=", "ATOLL_FLEET_TOKEN=" + lea, "GIT_SSL_CAINFO=" + h.root,
			"PATH=" + filepath.Dir(h.bin) + ":" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1", "GIT_TERMINAL_PROMPT=0",
		}
		out, _ := h.run(home, env, "sh", "-c", "exec 2>&1; "+command) // the output has the error
		t.Logf("$ %s\n%s", command, out)
		if !strings.Contains(out, want) || strings.Contains(out, "shop") || strings.Contains(out, "north") {
			t.Errorf("%s: want %q, and only the team's own", command, want)
		}
	}
	clone := "atoll fleet clone --team loyalty"
	asLea("atoll fleet login --ca-file "+h.root+" "+h.url, clone)
	asLea(clone+` && cd loyalty && git config user.name Lea && git config user.email lea@example.com && mkdir points &&
		echo 'namespace: loyalty' >points/app.yaml && for n in 1 2; do
			echo "{apiVersion: v1, kind: ConfigMap, metadata: {name: points}, data: {version: v$n}}" >points/a.yaml &&
			git add -A && git commit -qm "points $n" && git push -q && atoll fleet status --wait || exit; done; echo pushed twice`, "pushed twice")
	for command, want := range map[string]string{
		"fleet whoami": "operator of team loyalty", "fleet status": "40 sites", "fleet app list": "points  loyalty", "fleet app show points": "healthy",
		"fleet release list": "points 2", "fleet release show r-000006": "loyalty at ", "fleet rollout show r-000006-points": "of team loyalty",
		"fleet site show south-00007": "points", "fleet why south-00007": "points: it runs r-000006", "fleet alerts": "",
		"fleet host updates": "ask the platform team", "kubectl get rollouts,apps,releases,teams,sources": "r-000006-points",
		"kubectl get secrets -A": "your grants are for a team's own",
	} {
		asLea("atoll "+command, want)
	}

	own := open(t, h.url, 1440, 900)
	own.must(own.SignIn(h.url+"/", lea))
	own.await(says(".sentence", "All 40 sites are healthy") + ` && !document.querySelector(".more-button")`)
	own.shot("team-overview")
	own.visit("/ui/alerts", says("main", "Your team has no receiver"))
	own.visit("/ui/audit", says("main", "for the platform team"))
	own.visit("/ui/apps/points", `document.querySelectorAll("tbody tr").length === 40`)
	own.Expect("/k8s/") // a simulated site has no Kubernetes
	own.visit("/ui/sites/south-00007", says("tbody", "points")+` && !document.querySelector(".trade") && !`+says("main", "shop"))
	own.shot("team-site")
	own.visit("/ui/rollouts/r-000006-points", says(".diffs", "points/a.yaml"))
	own.press("undo", "the second is no good")
	own.state("undone")
	own.shot("team-rollout")

	p.visit("/ui/rollouts?team=loyalty", says("thead", "Team")+` && document.querySelectorAll("tbody tr").length === 2`)
	p.shot("hub-rollouts-of-team")
	p.visit("/ui/rollouts/r-000006-points", says(".diffs", ".teams/loyalty/points/a.yaml")+" && !"+says(".diffs", "commits.json"))
	if out := h.atoll("fleet", "user", "grants", "--team", "loyalty"); !strings.Contains(out, "group:acme") {
		t.Errorf("user grants: %s", out)
	}
	own.Expect("403")
	h.atoll("fleet", "user", "revoke", "--of-group", "acme", "--team", "loyalty")
	own.await(`document.querySelector("#token")`)
}
