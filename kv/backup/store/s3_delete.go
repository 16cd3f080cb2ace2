package store

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
)

func (s *s3) Delete(ctx context.Context, name string) error {
	return s.remove(ctx, name, func(found string) bool { return found == name })
}

func (s *s3) Purge(ctx context.Context, prefix string) error {
	return s.remove(ctx, prefix, func(found string) bool { return !strings.Contains(found[len(prefix):], "/") })
}

// version is one version of an object. The id is empty in a bucket without versions.
type version struct{ name, id string }

// remove deletes all versions of the wanted objects with a prefix. It then checks that none is left, because a server
// may answer a deletion with success and only hide the object, or keep it.
func (s *s3) remove(ctx context.Context, prefix string, wanted func(name string) bool) error {
	versions, err := s.versions(ctx, prefix, wanted)
	if err != nil || len(versions) == 0 {
		return err
	}
	for _, v := range versions {
		err := s.retry(ctx, func() error {
			return s.client.RemoveObject(ctx, s.bucket, s.prefix+v.name, minio.RemoveObjectOptions{VersionID: v.id})
		})
		// Google answers the deletion of a missing object with an error, and so the repetition of a deletion.
		if code := minio.ToErrorResponse(err).Code; err != nil && code != minio.NoSuchKey && code != minio.NoSuchVersion {
			return s.wrap("delete", v.name, err)
		}
	}
	if versions, err = s.versions(ctx, prefix, wanted); len(versions) > 0 {
		return s.wrap("delete", versions[0].name, fmt.Errorf("%w (the server still lists the object)", ErrRefused))
	}
	return err
}

// versions lists the versions of the wanted objects with a prefix.
func (s *s3) versions(ctx context.Context, prefix string, wanted func(name string) bool) (found []version, err error) {
	versioned, err := s.mayHaveVersions(ctx)
	if err != nil {
		return nil, err
	}
	err = s.retry(ctx, func() error {
		found = nil
		options := minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true, WithVersions: versioned, MaxKeys: listKeys, FetchOwner: new(false)}
		for o := range s.client.ListObjectsIter(ctx, s.bucket, options) {
			if o.Err != nil {
				return o.Err
			}
			if name := strings.TrimPrefix(o.Key, s.prefix); strings.HasPrefix(name, prefix) && wanted(name) {
				found = append(found, version{name, o.VersionID})
			}
		}
		return ctx.Err()
	})
	switch r, answered := errors.AsType[minio.ErrorResponse](err); {
	case err == nil || !versioned:
		return found, s.wrap("list", prefix, err)
	case r.StatusCode == http.StatusNotImplemented: // the server knows no versions
		s.versioned.Store(new(false))
		return s.versions(ctx, prefix, wanted)
	case !answered && !transient(err) && ctx.Err() == nil:
		err = fmt.Errorf("%w; the server does not list versions as Amazon does: use a bucket without versioning, "+
			"and allow reading that setting", err)
	}
	return nil, s.wrap("list the versions of", prefix, err)
}

// mayHaveVersions returns false if the server says that the bucket has never had versioning.
func (s *s3) mayHaveVersions(ctx context.Context) (bool, error) {
	if known := s.versioned.Load(); known != nil {
		return *known, nil
	}
	var config minio.BucketVersioningConfiguration
	err := s.retry(ctx, func() (err error) {
		config, err = s.client.GetBucketVersioning(ctx, s.bucket)
		return err
	})
	status := minio.ToErrorResponse(err).StatusCode
	if err != nil && status != http.StatusForbidden && status != http.StatusNotImplemented {
		return false, s.wrap("read the versioning of", "", err)
	}
	versioned := config.Status != "" || status == http.StatusForbidden
	s.versioned.Store(&versioned)
	return versioned, nil
}
