//! Packs the guest into an image, and gives the predicted measurements to the host program.

fn main() {
    let mut image = mosaik_image::debian();
    if cfg!(feature = "simulated") {
        image = image.with_data_disk("/data");
    }
    image.build();
}
