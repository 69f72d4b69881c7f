package maintenance

import (
	"context"
	"errors"
	"fmt"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/operation"
)

// Older servers read the Lease's holder as a rebooting node, for two minutes after AcquireTime. When they take the
// Lease they keep the annotations and clear RenewTime, so the annotations count only beside a RenewTime.
const (
	leaseName           = "atoll-reboot"
	leaseLasts          = 2 * time.Minute
	operationAnnotation = "atoll.dev/operation"
	sinceAnnotation     = "atoll.dev/since"
)

// takenError says which other operation has the turn.
type takenError string

func (e takenError) Error() string { return string(e) }

func turnOf(l *coordinationv1.Lease) operation.Turn {
	if l == nil || l.Spec.HolderIdentity == nil || l.Spec.AcquireTime == nil || age(l) >= leaseLasts {
		return operation.Turn{}
	}
	t := operation.Turn{Operation: operation.Reboot, Node: *l.Spec.HolderIdentity, Since: l.Spec.AcquireTime.UTC()}
	if since, err := time.Parse(time.RFC3339, l.Annotations[sinceAnnotation]); err == nil && l.Spec.RenewTime != nil {
		t.Operation, t.Since = operation.Name(l.Annotations[operationAnnotation]), since
	}
	return t
}

func age(l *coordinationv1.Lease) time.Duration { return time.Since(l.Spec.AcquireTime.Time).Abs() }

// rival returns a turn as a fact, unless the turn is the operation's own. A node that does not return can be retired.
func rival(t operation.Turn, op operation.Name, node string) operation.Facts {
	if t.Node == "" || (t.Node == node && (op == t.Operation || op == operation.Retirement)) {
		return operation.Facts{}
	}
	return operation.Facts{t.Operation: t.String() + " is under way"}
}

// Begin takes the turn for an operation on a node, or renews it. With force, Begin takes the turn from any holder.
func (s *Site) Begin(ctx context.Context, op operation.Name, node string, force bool) error {
	return s.change(ctx, func(t operation.Turn) (operation.Turn, error) {
		if why := operation.Decide(op, rival(t, op, node), 0).Reason; why != "" && !force {
			return t, takenError(why)
		}
		if t.Operation != op || t.Node != node {
			t = operation.Turn{Operation: op, Node: node, Since: time.Now()}
		}
		return t, nil
	})
}

// BeginUpgrade takes the turn for this server's restart. An API that cannot store the Lease stops no upgrade: no other
// operation gets the turn either, and the new binary may be the repair.
func (s *Site) BeginUpgrade(ctx context.Context) error {
	if err := s.Begin(ctx, operation.Upgrade, s.Node, false); errors.As(err, new(takenError)) {
		return err
	}
	return nil
}

// End frees the turn if the operation holds it.
func (s *Site) End(ctx context.Context, op operation.Name) {
	s.replace(ctx, func(t operation.Turn) bool { return t.Operation == op }, operation.Turn{})
}

// replace stores next if the stored turn is still the expected one. Callers repeat a failure, or let the turn expire.
func (s *Site) replace(ctx context.Context, expected func(operation.Turn) bool, next operation.Turn) {
	_ = s.change(ctx, func(t operation.Turn) (operation.Turn, error) {
		if !expected(t) {
			return t, takenError(t.String())
		}
		return next, nil
	})
}

func (s *Site) change(ctx context.Context, to func(operation.Turn) (operation.Turn, error)) error {
	ctx, cancel := context.WithTimeout(ctx, assessTimeout)
	defer cancel()
	api, err := s.API()
	if err != nil {
		return err
	}
	leases := api.CoordinationV1().Leases(metav1.NamespaceSystem)
	l, err := leases.Get(ctx, leaseName, metav1.GetOptions{})
	exists := err == nil
	if apierrors.IsNotFound(err) {
		l = &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: leaseName}}
	} else if err != nil {
		return fmt.Errorf("read the site's turn: %w", err)
	}
	before := turnOf(l)
	t, err := to(before)
	if err != nil || (t == before && age(l) < leaseLasts/4) {
		return err
	}
	if l.Spec = (coordinationv1.LeaseSpec{}); t.Node != "" {
		now := metav1.NowMicro()
		l.Spec = coordinationv1.LeaseSpec{HolderIdentity: &t.Node, AcquireTime: &now, RenewTime: &now}
		metav1.SetMetaDataAnnotation(&l.ObjectMeta, operationAnnotation, string(t.Operation))
		metav1.SetMetaDataAnnotation(&l.ObjectMeta, sinceAnnotation, t.Since.UTC().Format(time.RFC3339))
	}
	if exists {
		_, err = leases.Update(ctx, l, metav1.UpdateOptions{})
	} else {
		_, err = leases.Create(ctx, l, metav1.CreateOptions{})
	}
	if apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) {
		return takenError("another operation is beginning")
	}
	return err
}
