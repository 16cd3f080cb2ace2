package identity

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/vipkv/vipkv/encryption/authority"
)

func certify(t *testing.T, d Dir, signer *authority.Authority, m authority.Member) {
	t.Helper()
	id, err := d.EnsurePending()
	if err != nil {
		t.Fatal(err)
	}
	pub, err := authority.PublicKey(id.Key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := signer.SignMember(pub, m)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.Certify(cert, signer.Certificate()); err != nil {
		t.Fatal(err)
	}
}

// A node joins in steps. After a crash between any of them, the next start continues with the same key.
func TestBecomingAMember(t *testing.T) {
	d := Dir(filepath.Join(t.TempDir(), "identity"))
	signer, err := authority.New()
	if err != nil {
		t.Fatal(err)
	}
	if id, err := d.Member(); id != nil || err != nil {
		t.Fatalf("a member before anything happened: %v, %v", id, err)
	}
	first, err := d.EnsurePending()
	if err != nil {
		t.Fatal(err)
	}
	if again, err := d.EnsurePending(); err != nil || !again.Key.Equal(first.Key) {
		t.Errorf("a second attempt has another key: %v", err)
	}
	want := authority.Member{Cluster: [16]byte{1}, Node: 2, Store: 2, CertificateNumber: 1}
	certify(t, d, signer, want)
	if id, err := d.Member(); id != nil || err != nil {
		t.Errorf("a member before the store has its identity: %v, %v", id, err)
	}
	if err := d.Confirm(); err != nil {
		t.Fatal(err)
	}
	id, err := d.Member()
	if err != nil || id.Member != want || !id.Key.Equal(first.Key) {
		t.Errorf("the member is %+v, %v", id, err)
	}
	if id, err := d.Pending(); id != nil || err != nil {
		t.Errorf("something is pending afterwards: %v, %v", id, err)
	}
	if info, err := os.Stat(d.file(memberFile)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
}

func TestCertificateOfAnotherKeyIsRefused(t *testing.T) {
	signer, err := authority.New()
	if err != nil {
		t.Fatal(err)
	}
	one, two := Dir(t.TempDir()), Dir(t.TempDir())
	certify(t, one, signer, authority.Member{Node: 1, Store: 1})
	id, err := one.Pending()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := two.Certify(id.Certificate.Raw, signer.Certificate()); err == nil {
		t.Error("a certificate was taken that is for another key")
	}
	if id, err := two.Pending(); err != nil || id.Certificate != nil {
		t.Errorf("it was written: %v, %v", id, err)
	}
}

func TestGenerationAndOrder(t *testing.T) {
	d := Dir(t.TempDir())
	if n, err := d.Generation(); n != 0 || err != nil {
		t.Errorf("generation %d, %v", n, err)
	}
	if err := d.SetGeneration(17); err != nil {
		t.Fatal(err)
	}
	if n, err := d.Generation(); n != 17 || err != nil {
		t.Errorf("generation %d, %v", n, err)
	}
	want := Instruction{Join: []string{"a:1", "b:2"}, Token: "t"}
	if err := d.SetInstruction(want); err != nil {
		t.Fatal(err)
	}
	if o, err := d.Instruction(); err != nil || !reflect.DeepEqual(o, want) || !o.IsSet() {
		t.Errorf("instruction %+v, %v", o, err)
	}
	if err := d.ClearInstruction(); err != nil {
		t.Fatal(err)
	}
	if o, err := d.Instruction(); err != nil || o.IsSet() {
		t.Errorf("instruction %+v, %v", o, err)
	}
	// A damaged file is an error, never an empty result.
	if err := os.WriteFile(d.file(generationFile), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Generation(); err == nil {
		t.Error("a damaged generation was read")
	}
}
