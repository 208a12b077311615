#![no_main]

meros_libfuzzer::target!("gateway");
