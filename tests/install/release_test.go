package install_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// TestRelease builds a release in a fresh clone, inspects its files, and follows the quick start on Debian with
// systemd: once with the .deb and once with the installer. ATOLL_RELEASE_DIR names a release to test instead.
func TestRelease(t *testing.T) {
	tier.Soak(t, 20*time.Minute, tier.Packaging)
	if runtime.GOARCH != "amd64" {
		t.Skip("the manual's commands name the amd64 files")
	}
	root := must(filepath.Abs("../.."))
	dir := os.Getenv("ATOLL_RELEASE_DIR")
	if dir == "" {
		clone := t.TempDir()
		shell(t, clone, `git clone -q "file://$0" . && SKIP_PATCH_CHECK=1 DIST_LEVEL=3 make release TARGETS="amd64 linux-amd64"`, root)
		dir = filepath.Join(clone, "dist/release")
	}
	t.Run("files", func(t *testing.T) { checkReleaseFiles(t, dir) })
	t.Run("deb", func(t *testing.T) {
		page := func(heading string) string { return shellBlocks(t, "install/packages.md", heading)[0] }
		script := quickStart(t)
		script = replaceLine(t, script, "scripts/install.sh hub", page("## Install the .deb or .rpm")+page("### Run a hub from the package"))
		script = replaceLine(t, script, `"$HUB/install.sh"`, "cd ~/.config/atoll # has hub-ca.crt\n"+page("### Run a node from the package"))
		deb := must(filepath.Glob(dir + "/*_amd64.deb"))[0]
		inDebian(t, root, dir, script+afterDeb, map[string]string{"/src/" + filepath.Base(deb): deb})
	})
	t.Run("installer", func(t *testing.T) {
		inDebian(t, root, dir, quickStart(t)+afterInstaller, map[string]string{
			"/src/scripts/install.sh":       dir + "/install.sh",
			"/src/dist/atoll-linux-amd64":   dir + "/atoll-linux-amd64",
			"/src/dist/sha256sum-amd64.txt": dir + "/sha256sum-amd64.txt",
		})
	})
}

const appAnswers = `
curl -fsS "http://$ADDRESS/" | grep 'hello from web-'
`

const afterDeb = appAnswers + `
[ "$(stat -c %U "/proc/$(systemctl show --value -p MainPID atoll-hub)")" = atoll-hub ]
pod=$(pidof hello) node=$(systemctl show --value -p MainPID atoll)
sudo dpkg -i /src/*.deb # as an upgrade
until [ "$(systemctl show --value -p MainPID atoll)" != "$node" ] && systemctl is-active -q atoll; do sleep 2; done
until atoll fleet site list --phase Connected | grep demo; do sleep 2; done
[ "$(pidof hello)" = "$pod" ]
sudo dpkg --purge atoll
[ -z "$(pidof atoll hello containerd-shim-runc-v2)" ]
sudo test -s /var/lib/atoll-hub/server/tls/server-ca.crt
`

const afterInstaller = appAnswers + `
sudo atoll-uninstall.sh --yes
sudo atoll-hub fleet status
sudo atoll-hub-uninstall.sh
[ -z "$(pidof atoll atoll-hub hello)" ]
sudo test -s /var/lib/atoll-hub/server/tls/server-ca.crt
`

func checkReleaseFiles(t *testing.T, dir string) {
	shell(t, dir, `sha256sum --check SHA256SUMS && [ "$(wc -l <SHA256SUMS)" = "$(($(ls | wc -l) - 1))" ]`)
	for _, list := range []string{"dpkg-deb --contents *_amd64.deb", "rpm -qlp *.x86_64.rpm"} {
		contains(t, list, shell(t, dir, list), "/usr/bin/atoll\n", "/atoll.service", "/atoll-hub.service", "/completions/atoll", "/_atoll")
	}
	store := t.TempDir()
	podman := `podman --root "$0/root" --runroot "$0/run" --storage-driver vfs --cgroup-manager cgroupfs --runtime runc`
	contains(t, "the image's help", shell(t, dir, `image=$(`+podman+` load --quiet --input atoll-hub-linux-amd64.oci.tar | sed 's/^Loaded image: //') && `+
		podman+` run --rm --network none --ulimit nofile=4096:4096 --ulimit nproc=4096:4096 "$image" --help`, store), "atoll hub")
	contains(t, "the client's output", shell(t, t.TempDir(),
		`tar -xzf "$0/atoll-client-linux-amd64.tar.gz" && ./atoll version && XDG_CONFIG_HOME=$PWD ./atoll fleet init f && ./atoll fleet plan f`, dir), "(fleet client)")

	var sbom struct{ Components []struct{ PURL string } }
	if err := json.Unmarshal(must(os.ReadFile(dir+"/atoll-linux-amd64.cdx.json")), &sbom); err != nil {
		t.Fatal(err)
	}
	var purls strings.Builder
	for _, c := range sbom.Components {
		purls.WriteString(c.PURL + "\n")
	}
	contains(t, "the SBOM", purls.String(), "golang/k8s.io/kubernetes@v1.", "golang/github.com/opencontainers/runc@v", "deb/debian/nftables@")
}

// shell runs a command line in dir; args are $0, $1 and so on.
func shell(t *testing.T, dir, line string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", append([]string{"-c", line}, args...)...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return string(out)
}

// shellBlocks returns the sh blocks of a manual page, from a heading on.
func shellBlocks(t *testing.T, page, heading string) (blocks []string) {
	t.Helper()
	_, text, _ := strings.Cut(string(must(os.ReadFile("../../docs/"+page))), heading+"\n")
	for _, m := range regexp.MustCompile("(?ms)^```sh\n(.*?)^```$").FindAllStringSubmatch(text, -1) {
		blocks = append(blocks, m[1])
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no commands after %q", page, heading)
	}
	return blocks
}

// quickStart returns the page's commands after its build step, with the lab's values. inDebian sets NODE_ADDRESS.
func quickStart(t *testing.T) string {
	t.Helper()
	script := replaceLine(t, strings.Join(shellBlocks(t, "quick-start.md", "# Quick start"), ""), "make dist", "")
	for name, value := range map[string]string{"ADDRESS": "$NODE_ADDRESS", "IMAGE": images.Hello, "PORT": "8080"} {
		script = replaceLine(t, script, name+"=", name+"="+value+"\n")
	}
	return script
}

// replaceLine replaces the first line that contains fragment.
func replaceLine(t *testing.T, script, fragment, with string) string {
	t.Helper()
	for line := range strings.Lines(script) {
		if strings.Contains(line, fragment) {
			return strings.Replace(script, line, with, 1)
		}
	}
	t.Fatalf("the quick start has no line with %q", fragment)
	return ""
}
