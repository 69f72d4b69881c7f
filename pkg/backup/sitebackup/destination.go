package sitebackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/s3"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
)

// openRepository is an open repository with the ticket that describes it.
type openRepository struct {
	*repository.Repository
	ticket backup.Ticket
}

func errOff() error {
	return remedy.Wrap(errors.New("backups are not turned on for this site"), "add spec.backups to the SiteSettings object")
}

// location returns where the settings send this site's backups.
func (s *Service) location(spec *settings.Backups) (backup.Location, error) {
	hub, _ := s.offers()
	switch kind := cmp.Or(spec.Destination, backup.Hub); {
	case kind == backup.Hub && hub != nil && hub.Site() != "":
		return backup.Location{Kind: kind, Address: hub.Site()}, nil
	case kind == backup.S3 && s.cfg.Bucket != nil:
		return backup.Location{Kind: kind, Address: s.cfg.Bucket.URL, Region: s.cfg.Bucket.Region}, nil
	case kind == backup.Directory && len(s.cfg.Directories) > 0:
		return backup.Location{Kind: kind, Address: s.cfg.Directories[0]}, nil
	default:
		return backup.Location{}, s.notConfigured(kind)
	}
}

func (s *Service) notConfigured(kind string) error {
	switch kind {
	case backup.Hub:
		return remedy.Wrap(errors.New("the site is not enrolled with a hub"), "enrol the site, or set spec.backups.destination to s3 or directory")
	case backup.S3:
		return remedy.Wrap(fmt.Errorf("server %s has no settings for the backups' S3 endpoint", s.cfg.Node),
			"set snapshot-s3 and snapshot-s3-credentials on every server")
	case backup.Directory:
		return remedy.Wrap(fmt.Errorf("server %s does not have the backups' directory", s.cfg.Node), "name the share in snapshot-copy on every server")
	}
	return remedy.Wrap(fmt.Errorf("this server does not know the destination %q", kind), "upgrade atoll")
}

// connect returns the destination at a location. A location may come from another site's ticket, so it is held to the
// endpoint and the directories that this server is configured with.
func (s *Service) connect(ctx context.Context, at backup.Location) (backup.Destination, error) {
	hub, _ := s.offers()
	switch {
	case at.Kind == backup.Hub && hub != nil:
		return backup.HubClient{Transport: s.budget.Transport(hub.Transport), URL: hub.URL + url.PathEscape(at.Address) + "/"}, nil
	case at.Kind == backup.S3 && s.cfg.Bucket != nil && sameEndpoint(at.Address, s.cfg.Bucket.URL):
		cfg := *s.cfg.Bucket
		cfg.URL, cfg.Region, cfg.Transport = at.Address, at.Region, s.budget.Transport(cfg.Transport)
		bucket, err := s3.New(cfg)
		return backup.Bucket{S3: bucket}, err
	case at.Kind == backup.Directory && slices.Contains(s.cfg.Directories, at.Address):
		return backup.Dir(filepath.Join(at.Address, backup.Subdirectory)), s.cfg.CheckDirectory(ctx, at.Address)
	}
	return nil, s.notConfigured(at.Kind)
}

func sameEndpoint(a, b string) bool {
	x, errX := url.Parse(a)
	y, errY := url.Parse(b)
	return errX == nil && errY == nil && x.Scheme == y.Scheme && x.Host == y.Host
}

func (s *Service) key(ctx context.Context) (backup.Key, error) {
	ctx, cancel := context.WithTimeout(ctx, kvTimeout)
	defer cancel()
	identity, err := s.cfg.SiteKey(ctx)
	if err != nil {
		return backup.Key{}, err
	}
	return backup.DeriveKey(identity), nil
}

// ownRepository returns the same value while the settings stay, since a Repository remembers damage and the uplink's speed.
func (s *Service) ownRepository(ctx context.Context) (*openRepository, error) {
	spec := s.cfg.Settings()
	if spec == nil {
		return nil, errOff()
	}
	at, err := s.location(spec)
	if err != nil {
		return nil, err
	}
	dest, err := s.connect(ctx, at)
	if err != nil {
		return nil, err
	}
	ticket := backup.Ticket{Site: s.cfg.Site, Location: at}
	if hub, _ := s.offers(); hub != nil {
		ticket.Site = cmp.Or(hub.Site(), ticket.Site)
	}
	if ticket.Key, err = s.key(ctx); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.own == nil || s.own.ticket != ticket {
		s.own = &openRepository{repository.Open(backup.Retrying{Destination: dest}, ticket.Key, s.cfg.CacheDir), ticket}
	}
	return s.own, nil
}

func (s *Service) foreignRepository(ctx context.Context, plainTicket []byte) (*openRepository, error) {
	ticket, err := backup.DecodeTicket(plainTicket)
	if err != nil {
		return nil, err
	}
	dest, err := s.connect(ctx, ticket.Location)
	if err != nil {
		return nil, err
	}
	return &openRepository{repository.Open(backup.Retrying{Destination: dest}, ticket.Key, ""), ticket}, nil
}

// repositoryOf returns the opened repository that ref names, or else one of the site's own.
func (s *Service) repositoryOf(ctx context.Context, ref reference) (*openRepository, error) {
	name := ref.repository
	if name == "" {
		return s.repositoryWith(ctx, ref)
	}
	within, cancel := context.WithTimeout(ctx, kvTimeout)
	defer cancel()
	ticket, err := s.cfg.KV.Get(within, openedPrefix+name, false)
	if err != nil {
		return nil, err
	} else if ticket == nil {
		return nil, remedy.Wrap(fmt.Errorf("this site no longer has the key to the backups of %s", name),
			"repeat the restore or failover, or delete the claim")
	}
	return s.foreignRepository(ctx, ticket)
}
