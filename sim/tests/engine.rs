//! Tests the storage engine alone on a failing disk, with fresh seeds in every `cargo test`.

#[cfg(madsim)]
mod simulated {
    use std::time::SystemTime;

    use sisyphus_sim::{
        engine::{self, EngineStats, plan::EnginePlan},
        report::side_report,
        run::isolated,
        seed::AnyPlan,
        side_run::SideKind,
        trace::SideTrace,
    };

    /// The number of seeds.
    const SEEDS: u64 = 200;

    /// The first seed, derived from the current time. `SIM_SEED=n` selects seed n instead.
    #[expect(clippy::disallowed_methods, reason = "fresh seeds come from outside")]
    fn first_seed() -> u64 {
        let pinned = std::env::var("SIM_SEED").ok();
        let pinned = pinned.and_then(|text| text.parse().ok());
        pinned.unwrap_or_else(|| {
            let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
            now.expect("the clock is past 1970").as_secs() * 1_000
        })
    }

    /// Runs a seed on its own thread with a time limit, like the runs of the cluster.
    fn run(seed: u64) -> EngineStats {
        isolated(move || engine::run(&EnginePlan::draw(seed), &SideTrace::default()))
            .unwrap_or_else(|violation| {
                panic!(
                    "{}",
                    side_report(&SideKind::Engine.draw(seed), &violation, "plan")
                )
            })
    }

    #[test]
    fn acknowledged_writes_survive_every_failure_of_the_disk() {
        let first = first_seed();
        let stats: Vec<EngineStats> = (first..first + SEEDS).map(run).collect();
        let at_least_once = |of: fn(&EngineStats) -> u64| stats.iter().any(|stats| of(stats) > 0);
        assert!(at_least_once(|stats| stats.acknowledged));
        assert!(at_least_once(|stats| stats.compactions));
        assert!(at_least_once(|stats| stats.power_losses));
        assert!(at_least_once(|stats| stats.stopped));
    }

    #[test]
    #[expect(
        clippy::disallowed_methods,
        reason = "saved plans are on the real disk"
    )]
    fn a_saved_plan_is_loaded_as_a_plan_of_the_engine() {
        let plan = SideKind::Engine.draw(7);
        let path = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("engine-plan.json");
        std::fs::write(&path, plan.to_json()).unwrap();
        assert_eq!(AnyPlan::load(&path), Ok(plan.into()));
    }

    #[test]
    #[expect(
        clippy::disallowed_methods,
        reason = "saved plans are on the real disk"
    )]
    fn a_plan_is_loaded_as_editors_save_it() {
        let path = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("edited-plan.json");
        for plan in AnyPlan::of_seed(7) {
            let json = match &plan {
                AnyPlan::Cluster(plan) => plan.to_json(),
                AnyPlan::Side(plan) => plan.to_json(),
            };
            let text = format!("\u{feff}{}", json.replace('\n', "\r\n"));
            let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            for bytes in [text.into_bytes(), utf16] {
                std::fs::write(&path, bytes).unwrap();
                assert_eq!(AnyPlan::load(&path).as_ref(), Ok(&plan));
            }
        }
    }

    #[test]
    fn a_plan_is_loaded_from_a_pipe() {
        use std::{io::Write, os::fd::AsRawFd};
        let mut plans = AnyPlan::of_seed(7).into_iter();
        let Some(AnyPlan::Cluster(plan)) = plans.find(|it| matches!(it, AnyPlan::Cluster(_)))
        else {
            panic!("every seed has a cluster");
        };
        let (reader, mut writer) = std::io::pipe().unwrap();
        let json = serde_json::to_vec(&plan).unwrap();
        assert!(json.len() < 16 << 10, "it fits into any pipe");
        writer.write_all(&json).unwrap();
        drop(writer);
        let path = format!("/dev/fd/{}", reader.as_raw_fd());
        assert_eq!(AnyPlan::load(path.as_ref()), Ok(AnyPlan::Cluster(plan)));
    }

    #[test]
    fn a_seed_is_reproducible() {
        let seed = first_seed();
        for seed in seed..seed + 10 {
            assert_eq!(run(seed), run(seed), "seed {seed}");
        }
    }
}
