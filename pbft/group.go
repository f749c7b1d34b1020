package pbft

import (
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/parley-go/parley/internal/codec"
	"github.com/parley-go/parley/internal/validate"
	"github.com/parley-go/parley/pbft/internal/core"
	"github.com/parley-go/parley/transport"
)

// A Group describes who takes part. It contains no secrets, and can be stored as JSON.
type Group struct {
	// Name has 1 to 200 bytes. Signatures cover Name and Members, so neither can change. A
	// group that starts anew needs a new name, or old signatures would be valid in it.
	Name string
	// Members has 4 to 31 different keys, by the name of each member's transport.
	Members map[string]ed25519.PublicKey
	// Clients has the further keys that may propose and query. The names are only labels. To
	// change it, restart the members one by one. Use a new key when all members have it.
	// Count on a withdrawal only when no member lists the key any more.
	Clients map[string]ed25519.PublicKey
}

type publicKey [ed25519.PublicKeySize]byte

// A keyring is a checked copy of a Group. Members are numbered in the order of their names.
type keyring struct {
	id     core.Digest
	names  []string
	keys   []publicKey
	listed map[publicKey]bool // members and clients
	// service takes votes and the calls of clients. peerService takes forwarded requests and
	// the calls of members.
	service, peerService string
}

func newKeyring(g Group) (*keyring, error) {
	k := &keyring{
		names: slices.Sorted(maps.Keys(g.Members)), listed: map[publicKey]bool{},
		service: "pbft/" + g.Name, peerService: "pbft-peer/" + g.Name,
	}
	check := validate.New(ErrInvalid, "Group")
	check.Field(g.Name != "" && len(g.Name) <= 200, "Name", fmt.Sprintf("%q", g.Name), "1 to 200 bytes")
	check.Field(len(k.names) >= core.MinMembers && len(k.names) <= core.MaxMembers, "Members", k.names, "4 to 31 members")
	parseKey := func(field string, given ed25519.PublicKey) (key publicKey) {
		check.Field(len(given) == len(key), field, fmt.Sprint(len(given), " bytes"), "a public key of 32 bytes")
		copy(key[:], given)
		return key
	}
	identity := codec.Codec{Data: []byte("parley pbft 1")}
	codec.Bytes(&identity, &g.Name)
	for _, name := range k.names {
		field := fmt.Sprintf("Members[%q]", name)
		key := parseKey(field, g.Members[name])
		check.Field(transport.CheckName("node", name) == nil, field, "misnamed", "named with 1 to 255 bytes")
		check.Field(!k.listed[key], field, "the key of another member", "its own")
		k.keys, k.listed[key] = append(k.keys, key), true
		codec.Bytes(&identity, &name)
		core.Array(&identity, key[:])
	}
	for name, key := range g.Clients {
		k.listed[parseKey(fmt.Sprintf("Clients[%q]", name), key)] = true
	}
	k.id = sha256.Sum256(identity.Data)
	return k, check.Err()
}

// witnesses returns f+1, the number of members among which one is honest.
func (k *keyring) witnesses() int { return core.Faulty(len(k.names)) + 1 }

func (k *keyring) signedBytes(s core.Statement) []byte {
	c := codec.Codec{Data: append(make([]byte, 0, 96), k.id[:]...)}
	s.Code(&c)
	return c.Data
}

// Verify implements core.Verifier.
func (k *keyring) Verify(s core.Statement, v core.Vote) bool {
	return v.From < len(k.keys) && ed25519.Verify(k.keys[v.From][:], k.signedBytes(s), v.Signature[:])
}

func (k *keyring) authorizes(r *request) bool {
	return k.listed[r.key] && ed25519.Verify(r.key[:], k.signedBytes(r.statement()), r.signature[:])
}

// A signer is a keyring with the private key of a member or client.
type signer struct {
	*keyring
	private ed25519.PrivateKey
	public  publicKey
}

func newSigner(g Group, key ed25519.PrivateKey) (*signer, error) {
	k, err := newKeyring(g)
	if err != nil {
		return nil, err
	}
	if len(key) != ed25519.PrivateKeySize {
		return nil, fmt.Errorf("%w: the private key has %d bytes: must have 64", ErrInvalid, len(key))
	}
	key = ed25519.NewKeyFromSeed(key.Seed())
	s := &signer{k, key, publicKey(key[ed25519.SeedSize:])}
	if !k.listed[s.public] {
		return nil, fmt.Errorf("%w: the key is neither in Group.Members nor in Group.Clients", ErrInvalid)
	}
	return s, nil
}

// Sign implements a part of core.Host.
func (s *signer) Sign(statement core.Statement) core.Signature {
	return core.Signature(ed25519.Sign(s.private, s.signedBytes(statement)))
}
