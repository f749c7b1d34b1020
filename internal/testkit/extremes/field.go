package extremes

import (
	"math"
	"reflect"
	"slices"
)

// MapKey is the key whose value is changed in a map from strings to numbers.
const MapKey = "a"

// A field is a number in a configuration. Its positive values are numbered in ascending order, from
// the rank 1 on. The rank of an integer is its value, and that of a float is its bits.
type field struct {
	name   string
	index  []int        // as for reflect.Value.FieldByIndex
	owner  reflect.Type // the struct that declares it
	number reflect.Type
}

// fieldsOf returns the exported numeric fields of a struct, with those of nested structs.
func fieldsOf(config reflect.Value) (fields []field) {
	for i := range config.NumField() {
		declared, value := config.Type().Field(i), reflect.Indirect(config.Field(i))
		if !declared.IsExported() || !value.IsValid() {
			continue
		}
		if value.Kind() == reflect.Map {
			value = reflect.Zero(value.Type().Elem())
		}
		switch {
		case value.CanInt() || value.CanUint() || value.CanFloat():
			fields = append(fields, field{declared.Name, []int{i}, config.Type(), value.Type()})
		case value.Kind() == reflect.Struct:
			for _, f := range fieldsOf(value) {
				fields = append(fields, field{declared.Name + "." + f.name, slices.Insert(f.index, 0, i), f.owner, f.number})
			}
		}
	}
	return fields
}

// with returns config with another value of a field. It changes nothing that config points to.
func with[C any](config C, f field, value reflect.Value) C {
	target := reflect.ValueOf(&config).Elem()
	for _, i := range f.index {
		if target = target.Field(i); target.Kind() == reflect.Pointer {
			copied := reflect.New(target.Type().Elem())
			copied.Elem().Set(target.Elem())
			target.Set(copied)
			target = copied.Elem()
		}
	}
	if target.Kind() == reflect.Map {
		target.Set(reflect.MakeMap(target.Type()))
		target.SetMapIndex(reflect.ValueOf(MapKey), value)
		return config
	}
	target.Set(value)
	return config
}

func (f field) isFloat() bool  { return reflect.Zero(f.number).CanFloat() }
func (f field) isSigned() bool { return reflect.Zero(f.number).CanInt() }

func (f field) valueAt(rank uint64) reflect.Value {
	if f.isFloat() {
		return reflect.ValueOf(math.Float64frombits(rank)).Convert(f.number)
	}
	return reflect.ValueOf(rank).Convert(f.number)
}

func (f field) topRank() uint64 {
	switch {
	case f.isFloat():
		return math.Float64bits(math.Inf(1))
	case f.isSigned():
		return 1<<(f.number.Bits()-1) - 1
	}
	return math.MaxUint64 >> (64 - f.number.Bits())
}

// likelyRanks returns ranks of which a field probably accepts one, the highest first.
func (f field) likelyRanks() (ranks []uint64) {
	if f.isFloat() {
		return []uint64{f.topRank(), math.Float64bits(2), math.Float64bits(0.5), math.Float64bits(0.125)}
	}
	for rank := f.topRank(); rank > 0; rank /= 2 {
		ranks = append(ranks, rank, rank/2+1)
	}
	return ranks
}

// highRanks returns the largest accepted rank. For an integer of great size it adds two lower ones,
// because a product that overflows is negative for some factors and looks right for others.
func (f field) highRanks(largest uint64) []uint64 {
	if !f.isSigned() || largest <= math.MaxInt32/2 || largest < f.topRank()/1024 {
		return []uint64{largest}
	}
	return []uint64{largest / 3, largest/2 + 1, largest}
}

// oddValues returns the values without a rank that a careless check lets through.
func (f field) oddValues() (values []reflect.Value) {
	switch {
	case f.isFloat():
		for _, x := range []float64{math.NaN(), math.Inf(-1), -1} {
			values = append(values, reflect.ValueOf(x).Convert(f.number))
		}
	case f.isSigned():
		for _, x := range []int64{-int64(f.topRank()) - 1, -1} {
			values = append(values, reflect.ValueOf(x).Convert(f.number))
		}
	}
	return values
}
