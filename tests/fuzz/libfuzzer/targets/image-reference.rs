#![no_main]

meros_libfuzzer::target!("image-reference");
