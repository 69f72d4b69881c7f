package rekey

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// keys is the content of a Delivery.
type keys struct {
	SiteToken string `json:"siteToken,omitempty"`
	Replaces  string `json:"replaces"` // the ID of the old site token

	// Servers only.
	Roots       pki.Roots `json:"roots,omitempty"`
	ServerToken string    `json:"serverToken,omitempty"`
	AgentToken  string    `json:"agentToken,omitempty"`
	SnapshotKey []byte    `json:"snapshotKey,omitempty"`

	// Agents only.
	Certificates pki.NodeCertificates `json:"certificates,omitzero"`
}

// inScratch lends out an empty data directory, in which package pki works as it does for a new site.
func (d *Disk) inScratch(work func(dir string) error) error {
	dir := d.path(scratchDir)
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	return errors.Join(work(dir), os.RemoveAll(dir))
}

// generate makes new keys, and seals each node's share for that node.
func (d *Disk) generate(nodes []answer) (serverCA string, sealed [][]byte, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	old, err := readToken(d.path(serverTokenFile))
	if err != nil {
		return "", nil, err
	}
	token, err := sitetoken.Generate(old.Site(), old.Servers(), old.Expires())
	if err != nil {
		return "", nil, err
	}
	err = d.inScratch(func(dir string) error {
		shared, err := d.serverKeys(dir)
		if err != nil {
			return err
		}
		shared.SiteToken = token.Full()
		for _, node := range nodes {
			share := shared
			if node.Agent {
				if share, err = d.agentKeys(dir, node, token); err != nil {
					return fmt.Errorf("node %s: %w", node.Name, err)
				}
			}
			share.Replaces = tokenID(old)
			data, err := seal(share, node.Recipient)
			if err != nil {
				return fmt.Errorf("node %s: %w", node.Name, err)
			}
			sealed = append(sealed, data)
		}
		serverCA, err = pki.CAHash(dir)
		return err
	})
	return serverCA, sealed, err
}

func (d *Disk) serverKeys(dir string) (k keys, err error) {
	encryption, err := d.nextEncryption()
	if err != nil {
		return k, err
	}
	if err := writeFile(pki.PathsIn(dir).EncryptionConfig, encryption, 0o600); err != nil {
		return k, err
	}
	if err := pki.MakeRoots(dir, d.Clock); err != nil {
		return k, err
	}
	if k.Roots, err = pki.ExportRoots(dir); err != nil {
		return k, err
	}
	server, agent, err := d.joinTokens()
	if err != nil {
		return k, err
	}
	k.ServerToken, k.AgentToken = pki.GenerateSecret(), pki.GenerateSecret()
	if server.Matches(agent.Secret()) { // `atoll token rotate` changes both only while they are equal
		k.AgentToken = k.ServerToken
	}
	k.SnapshotKey, err = snapshot.NextKeyFile(d.DataDir)
	return k, err
}

func (d *Disk) agentKeys(dir string, node answer, token sitetoken.Token) (k keys, err error) {
	if node.Discovers {
		k.SiteToken = token.Agents().Full()
	}
	k.Certificates, err = pki.SignNode(dir, node.Name, node.Addresses, node.Requests, d.Clock.Read().Effective)
	return k, err
}

func (d *Disk) joinTokens() (server, agent pki.Token, err error) {
	paths := pki.PathsIn(d.DataDir)
	server, serverErr := pki.ReadToken(paths.ServerToken)
	agent, agentErr := pki.ReadToken(paths.AgentToken)
	return server, agent, errors.Join(serverErr, agentErr)
}

// nextEncryption returns the API server's EncryptionConfiguration with a new key in first place. The other providers
// stay for reading, which also keeps whatever an operator has added.
func (d *Disk) nextEncryption() ([]byte, error) {
	var config struct {
		Kind       string `json:"kind"`
		APIVersion string `json:"apiVersion"`
		Resources  []struct {
			Resources []string          `json:"resources"`
			Providers []json.RawMessage `json:"providers"`
		} `json:"resources"`
	}
	path := pki.PathsIn(d.DataDir).EncryptionConfig
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, &config)
	}
	if err != nil {
		return nil, fmt.Errorf("read the key that encrypts Secrets: %w", err)
	}
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails
	provider := fmt.Appendf(nil, `{"secretbox":{"keys":[{"name":"key-%s","secret":%q}]}}`,
		rand.Text()[:8], base64.StdEncoding.EncodeToString(secret))
	for i, entry := range config.Resources {
		if slices.Contains(entry.Resources, "secrets") {
			config.Resources[i].Providers = slices.Insert(entry.Providers, 0, provider)
			return json.MarshalIndent(config, "", "  ")
		}
	}
	return nil, remedy.Wrap(fmt.Errorf("%s has no entry for secrets", path), "add one on every server")
}

func seal(k keys, recipient string) ([]byte, error) {
	to, err := age.ParseX25519Recipient(recipient)
	if err != nil {
		return nil, err
	}
	var sealed bytes.Buffer
	w, err := age.Encrypt(&sealed, to)
	if err != nil {
		return nil, err
	}
	err = errors.Join(json.NewEncoder(w).Encode(k), w.Close())
	return sealed.Bytes(), err
}

func (d *Disk) unseal(sealed []byte) (k keys, err error) {
	identity, err := d.identity()
	if err != nil {
		return k, err
	}
	r, err := age.Decrypt(bytes.NewReader(sealed), identity)
	if err == nil {
		err = json.NewDecoder(r).Decode(&k)
	}
	return k, err
}
