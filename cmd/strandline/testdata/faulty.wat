;; A compaction policy that keeps everything, unless the first key of a call starts with "!" (trap),
;; "@" (endless loop), "#" (invalid verdict) or "$" (drop). Build with: wat2wasm faulty.wat
(module
  (memory (export "memory") 1)
  (func (export "tlp_abi_1"))
  (func (export "tlp_alloc") (param $size i32) (result i32)
    (i32.shl (memory.grow (i32.add (i32.shr_u (local.get $size) (i32.const 16)) (i32.const 1))) (i32.const 16)))
  (func (export "tlp_configure") (param i32 i32) (result i32) (i32.const 0))
  (func (export "tlp_compaction") (param $in i32) (param $len i32) (param $out i32) (param $cap i32) (result i32) (local $c i32)
    (i32.store (local.get $out) (i32.const 0x31564c54))
    (i32.store offset=4 (local.get $out) (i32.load offset=8 (local.get $in)))
    (if (i32.load offset=8 (local.get $in))
      (then (local.set $c (i32.load8_u (i32.add (local.get $in) (i32.load offset=112 (local.get $in)))))))
    (if (i32.eq (local.get $c) (i32.const 33)) (then unreachable))
    (if (i32.eq (local.get $c) (i32.const 64)) (then (loop (br 0))))
    (if (i32.eq (local.get $c) (i32.const 35)) (then (i32.store8 offset=16 (local.get $out) (i32.const 7))))
    (if (i32.eq (local.get $c) (i32.const 36)) (then (i32.store8 offset=16 (local.get $out) (i32.const 1))))
    (local.get $cap)))
