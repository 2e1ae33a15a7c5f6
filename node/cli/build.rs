//! Tells the program whether its Cargo profile is `release` or inherits from it.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let profile = std::env::var("PROFILE").expect("Cargo sets it for build scripts");
    println!("cargo::rustc-env=HERONRY_BASE_PROFILE={profile}");
}
