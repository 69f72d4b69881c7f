package networks

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/contract/lan"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/node/registration"
)

const maxDroppedBytes = 1000

// publish writes the node's networks, addresses and drops to its Node. It compares with the Node, so that a restarted
// node also removes the label of a network that is gone.
func (f *Filter) publish(ctx context.Context) error {
	node, err := f.cfg.Core.Nodes().Lister().Get(f.cfg.NodeName)
	if err != nil {
		return nil // the registration wakes the Filter
	}
	labels, annotations := map[string]*string{}, map[string]*string{}
	for key := range node.Labels {
		if name, ours := strings.CutPrefix(key, settings.NetworkLabelPrefix); ours && !f.Own(name).IsValid() {
			labels[key] = nil
		}
	}
	for _, n := range f.cfg.Settings().Accepted.Spec.Networks {
		if f.Own(n.Name).IsValid() && !n.AttachedTo(node) {
			labels[settings.NetworkLabelPrefix+n.Name] = new("true")
		}
	}
	f.mu.Lock()
	addresses, dropped := f.addresses, f.dropped
	f.mu.Unlock()
	if node.Annotations[lan.AddressesAnnotation] != addresses {
		annotations[lan.AddressesAnnotation] = &addresses
	}
	if text := oneLine(slices.Concat(f.cfg.TeamDrops(), dropped)); node.Annotations[lan.DroppedAnnotation] != text && f.dropsPace.Allow() {
		annotations[lan.DroppedAnnotation] = &text
	}
	if len(labels)+len(annotations) == 0 {
		return nil
	}
	var patch struct {
		Metadata struct {
			Labels      map[string]*string `json:"labels,omitempty"`
			Annotations map[string]*string `json:"annotations,omitempty"`
		} `json:"metadata"`
	}
	patch.Metadata.Labels, patch.Metadata.Annotations = labels, annotations
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	data, _ := json.Marshal(patch) // strings always encode
	_, err = f.cfg.Client.CoreV1().Nodes().Patch(ctx, node.Name, types.MergePatchType, data, metav1.PatchOptions{FieldManager: registration.FieldManager})
	return err
}

func oneLine(notes []error) string {
	var texts []string
	for _, err := range notes {
		texts = append(texts, err.Error()+": "+remedy.Of(err))
	}
	return prose.Truncate(strings.Join(texts, "; "), maxDroppedBytes)
}
