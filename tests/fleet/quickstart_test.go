package fleet_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	quickStartPage = "../../docs/quick-start.md"
	// quickStartCheckout is the directory on the lab node that stands for the reader's checkout.
	quickStartCheckout = "/src/atoll"
)

// labSudo resets HOME and KUBECONFIG as the real sudo does, so that root does not see the user's login.
const labSudo = "#!/lab/bin/sh\nexec env -u KUBECONFIG HOME=/ \"$@\"\n"

// readersRCService stands for OpenRC on a machine with two services, each named like its binary.
const readersRCService = `#!/lab/bin/sh
case $2 in
restart)
	. "/etc/init.d/$1"
	supervisor=/run/$1.supervisor
	eval "set -- $command_args"
	while :; do "$command" "$@" >>"$output_log" 2>&1; sleep 1; done </dev/null >/dev/null 2>&1 &
	echo $! >"$supervisor"
	;;
stop)
	kill $(cat "/run/$1.supervisor") $(pidof "$1")
	while pidof "$1"; do sleep 1; done
	;;
status) pidof "$1" ;;
esac
`

var shellBlock = regexp.MustCompile("(?ms)^ *```sh\n(.*?)^ *```$")

// TestQuickStart runs the quick start's commands, as the page has them, on a blank lab node. The node then runs a hub
// and a site, and the app must answer another machine on the LAN.
func TestQuickStart(t *testing.T) {
	tier.Smoke(t, time.Minute)
	l := lab.New(t, lab.Options{Binary: binary(t)})
	node := l.Site(1).Node(1)
	ctx, cancel := lab.Within(8*time.Minute, "the quick start")
	defer cancel()
	noError(t, node.PowerOn(ctx))
	prepareReadersMachine(t, node)

	out, err := node.Exec(ctx, "sh", "-c", quickStartScript(t, node))
	t.Logf("the commands printed:\n%s", out)
	if err != nil {
		for _, log := range []string{"/var/log/atoll-hub.log", "/var/log/atoll.log"} {
			if text, err := node.ReadFile(log); err == nil {
				t.Logf("%s:\n%s", log, tail(string(text), 40))
			}
		}
		t.Fatalf("a command of the quick start failed: %v", tail(err.Error(), 3))
	}
	const greeting = "hello from web-" // the image answers with its pod's name
	if !strings.Contains(tail(out, 2), greeting) {
		t.Errorf("the last command did not print the app's answer")
	}
	if answer := getFromRouter(ctx, t, l.Site(1), "http://"+node.Address().String()+"/"); !strings.Contains(answer, greeting) {
		t.Errorf("a machine on the LAN got %q", answer)
	}

	// The page's next steps, as its user and without sudo.
	const next = `set -eu -o pipefail; export HOME=/home
printf 'apiVersion: v1\nkind: Secret\nmetadata: {name: db}\nstringData: {password: x}\n' | atoll fleet secret encrypt -
atoll fleet site add --label region=south --timezone UTC shop1
atoll fleet token create --group south --uses 5
KUBECONFIG=~/.config/atoll/hub.kubeconfig kubectl label site shop1 store=0421
atoll fleet kubeconfig --site demo >~/demo.yaml
kubectl --kubeconfig ~/demo.yaml get secrets
atoll fleet user create --role atoll-fleet-editor --login-key bob >~/bob.key
export XDG_CONFIG_HOME="/home/bob's config"
atoll fleet login <~/bob.key
atoll fleet clone "/home/bob's fleet"
cd "/home/bob's fleet"
git commit -q --allow-empty -m 'A second user'
git push
if grep atollu_ .git/config ~/atoll-demo/fleet/.git/config; then exit 1; fi`
	if out, err := node.Exec(ctx, "sh", "-c", next); err != nil || !strings.Contains(out, "ENC[") {
		t.Errorf("the page's user cannot take the next steps: %v\n%s", err, out)
	}
}

// quickStartScript joins the page's shell blocks. It differs from the page in two places: the binary is already built,
// and the values that the reader is asked to edit are the lab's.
func quickStartScript(t *testing.T, node *lab.Node) string {
	t.Helper()
	blocks := shellBlock.FindAllStringSubmatch(readText(t, quickStartPage), -1)
	if len(blocks) < 3 || blocks[0][1] != "make dist\n" || !strings.HasPrefix(blocks[1][1], "ADDRESS=") {
		t.Fatalf("%s must begin with a block that builds and a block of values to edit", quickStartPage)
	}
	var script strings.Builder
	fmt.Fprintf(&script, "exec 2>&1\nset -eu -o pipefail\nexport HOME=/home\ncd %s\n%s", quickStartCheckout, blocks[1][1])
	fmt.Fprintf(&script, "ADDRESS=%s ARCH=%s IMAGE=%s PORT=8080\n", node.Address(), runtime.GOARCH, images.Hello)
	for _, block := range blocks[2:] {
		script.WriteString(block[1])
	}
	return script.String()
}

// prepareReadersMachine gives a node the page's prerequisites and the result of `make dist`, and removes atoll itself.
// The lab has no registry, so the app's image is an archive that lab.New has put on the node's disk.
func prepareReadersMachine(t *testing.T, node *lab.Node) {
	t.Helper()
	// The installer accepts an uncompressed binary as the download, which saves packing one.
	download := quickStartCheckout + "/dist/atoll-linux-" + runtime.GOARCH
	if _, err := onNode(t, node, "sh", "-c", `mkdir -p "${0%/*}" && ln /usr/local/bin/atoll "$0"`, download); err != nil {
		t.Fatal(err)
	}
	blankBox(t, node, os.DevNull) // no CA is trusted in advance
	linkShell(t, node)

	git, err := exec.LookPath("git")
	if err != nil {
		t.Fatal("git is missing: scripts/deps test")
	}
	helpers, err := exec.Command(git, "--exec-path").Output()
	noError(t, err)
	copyWithLibraries(t, node, git)
	copyWithLibraries(t, node, filepath.Join(strings.TrimSpace(string(helpers)), "git-remote-https"))

	writeOnNode(t, node, 0o755, map[string]string{
		quickStartCheckout + "/scripts/install.sh": readText(t, "../../scripts/install.sh"),
		"/home/.gitconfig":                         "[user]\nname = ann\nemail = ann@example.com\n",
		"/usr/bin/sudo":                            labSudo,
		"/usr/sbin/rc-service":                     readersRCService,
	})
}

// copyWithLibraries installs a program of this machine on a node, at the same path.
func copyWithLibraries(t *testing.T, node *lab.Node, program string) {
	t.Helper()
	needs, err := exec.Command("ldd", program).Output()
	if err != nil {
		t.Fatalf("ldd %s: %v", program, err)
	}
	paths := []string{program}
	for _, found := range library.FindAllStringSubmatch(string(needs), -1) {
		paths = append(paths, found[1])
	}
	for _, path := range paths {
		writeOnNode(t, node, 0o755, map[string]string{path: readText(t, path)})
	}
}

// getFromRouter requests a URL from the site's router, which is on the LAN but is not a node.
func getFromRouter(ctx context.Context, t *testing.T, site *lab.Site, url string) string {
	t.Helper()
	pid, err := site.RouterPID()
	noError(t, err)
	transport := &http.Transport{DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
		return dialIn(fmt.Sprintf("/proc/%d/ns/net", pid), address)
	}}
	defer transport.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	noError(t, err)
	body, err := checktest.Body((&http.Client{Transport: transport}).Do(request))
	if err != nil {
		t.Fatalf("request the app from the LAN: %v", err)
	}
	return body
}
