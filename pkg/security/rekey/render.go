package rekey

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// render checks delivered keys, and turns them into this node's files. The sender chooses no path.
func (d *Disk) render(k keys) (journal, error) {
	former, err := formerTokens(d.DataDir)
	if err != nil {
		return journal{}, err
	}
	j := journal{Files: map[string][]byte{formerTokensFile: []byte(strings.Join(append(former, k.Replaces), "\n") + "\n")}}
	write, tokenFile := d.writeServer, serverTokenFile
	if d.Agent {
		write, tokenFile = d.writeAgent, agentTokenFile
	}
	if !d.Agent || d.Discovers {
		if _, err := sitetoken.Parse(k.SiteToken); err != nil {
			return journal{}, err
		}
		j.Files[tokenFile] = []byte(k.SiteToken + "\n")
	}
	err = d.inScratch(func(dir string) (err error) {
		if j.ServerCA, err = write(dir, k); err != nil {
			return err
		}
		return fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() && !strings.HasPrefix(entry.Name(), ".") { // without pki's lock file
				j.Files[name], err = os.ReadFile(filepath.Join(dir, name))
			}
			return err
		})
	})
	return j, err
}

func (d *Disk) writeAgent(dir string, k keys) (serverCA []byte, err error) {
	own, err := pki.LoadNodeKeys(d.DataDir)
	if err != nil {
		return nil, err
	}
	return []byte(k.Certificates.ServerCA), k.Certificates.Save(dir, own)
}

// writeServer writes no leaf certificate: the next start issues them, with new keys because of the rotation marker.
func (d *Disk) writeServer(dir string, k keys) (serverCA []byte, err error) {
	paths, snapshotKey := pki.PathsIn(dir), filepath.Join(dir, snapshot.KeyFile)
	err = errors.Join(k.Roots.Install(dir), writeFile(snapshotKey, k.SnapshotKey, 0o600), writeFile(paths.RotateMarker, nil, 0o600))
	if err != nil {
		return nil, err
	}
	if _, err := snapshot.LoadKey(snapshotKey); err != nil {
		return nil, err
	}
	if serverCA, err = os.ReadFile(paths.ServerCA.Cert); err != nil {
		return nil, err
	}
	if _, _, err := pki.EnsureTokens(dir, fingerprint(serverCA), k.ServerToken, k.AgentToken); err != nil {
		return nil, err
	}
	// The node's settings may still hold the old join tokens, which must not stop the start.
	former, err := pki.FormerTokens(d.DataDir)
	if err != nil {
		return nil, err
	}
	server, agent, err := d.joinTokens()
	if err != nil {
		return nil, err
	}
	return serverCA, pki.AddFormerTokens(dir, append(former, digest(server.Secret()), digest(agent.Secret()))...)
}
