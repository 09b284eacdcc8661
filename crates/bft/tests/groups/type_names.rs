//! Pins the names of the serializable public types.
//!
//! Default ids of streams and functions hash `type_name`, which includes private modules. Moving or
//! renaming one of these types would keep a program from meeting its earlier builds.

#[track_caller]
fn pin<T>(released: &str) {
    assert_eq!(std::any::type_name::<T>(), released);
}

#[test]
fn serializable_types_keep_their_names() {
    pin::<mosaik_bft::Reports>("mosaik_bft::reports::Reports");
}
