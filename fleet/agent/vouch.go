package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/agent/report"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/siteauth"
	"github.com/atollhq/atoll/internal/retry"
)

// The server that leads speaks for the site. When its own way to the hub is gone the others may still have theirs, and tell the hub so: to the
// hub the site would otherwise be as silent as one that has lost its power.

const keyUplink = "uplink"

// line is the way to the hub of the server that leads, in the datastore, for the others to see.
type line struct {
	Node   string    `json:"node"`
	Online bool      `json:"online"`
	Since  time.Time `json:"since"`
}

// tellOthers writes down when the channel has been gone for a while, and when it is back.
func (a *Agent) tellOthers(ctx context.Context, t *talk) {
	var told line
	for retry.Sleep(ctx, a.cfg.Pace.Mirror) {
		s := t.client.Status()
		now := line{Node: a.cfg.Node, Online: s.Online, Since: s.Since.UTC().Truncate(time.Second)}
		if now.Online == told.Online && told.Node != "" || !now.Online && time.Since(s.Since) < a.cfg.Pace.Silent {
			continue
		}
		text, err := json.Marshal(now)
		if err == nil {
			_, err = a.cfg.KV.Put(ctx, keyUplink, text, -1)
		}
		if err == nil {
			told = now
		}
	}
}

// vouch tells the hub how the site is, when the server that leads cannot. It is called now and then by those that do not lead.
func (a *Agent) vouch(ctx context.Context) error {
	text, _, err := a.cfg.KV.Get(ctx, keyUplink)
	if err != nil || text == nil {
		return err
	}
	var l line
	if err := wire.Unmarshal(text, &l); err != nil {
		return fmt.Errorf("read how the uplink is: %w", err)
	}
	if l.Online || l.Node == a.cfg.Node || time.Since(a.vouched) < a.cfg.Pace.Usage {
		return nil
	}
	a.vouched = time.Now().Add(a.cfg.Pace.Silent - a.cfg.Pace.Usage) // when it does not work, again after a while
	client, err := kubernetes.NewForConfig(rest.CopyConfig(a.cfg.Kube))
	if err != nil {
		return err
	}
	v := wire.Vouch{Node: a.cfg.Node, Speaker: l.Node, Since: l.Since}
	list, err := client.CoreV1().Nodes().List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil { // that this server is there is worth telling all the same
		a.log.Debug("nodes of the site are not known now", "err", err)
		list = &corev1.NodeList{}
	}
	for i := range list.Items {
		v.Nodes = append(v.Nodes, report.NodeOf(&list.Items[i]))
	}
	if err := a.sendVouch(ctx, v); err != nil {
		return err
	}
	a.vouched = time.Now()
	return nil
}

func (a *Agent) sendVouch(ctx context.Context, v wire.Vouch) error {
	id, ok := a.cfg.Identity.Identity()
	if !ok {
		return errors.New("this site has not enrolled at the hub yet")
	}
	certificate, err := id.TLS()
	if err != nil {
		return err
	}
	trust, err := a.cfg.trust(id)
	if err != nil {
		return err
	}
	proxy := a.cfg.Proxy
	if proxy == nil {
		proxy = http.ProxyFromEnvironment
	}
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, pace.RequestTimeout)
	defer cancel()
	hub := siteauth.Hub{URL: a.cfg.hubOf(id).URL, Trust: trust, Certificate: certificate, Proxy: proxy}
	if err := hub.Post(ctx, wire.PathVouch, data); err != nil {
		return fmt.Errorf("vouch for the site: %w", err)
	}
	a.log.Info("told the hub that the uplink of the server that leads is gone", "leader", v.Speaker)
	return nil
}
